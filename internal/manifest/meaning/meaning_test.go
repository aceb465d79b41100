package meaning

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Each case is a step, in which V stands for a parameter of type text, and the field in which it differs, if any.
//
// Safeguard: A workflow that was written for 0.2.0 never runs a step that would behave differently today.
func TestDifferences(t *testing.T) {
	for step, want := range map[string]string{
		`tell: "{{ V }}"`:          "",
		`if: "no"`:                 "if",
		`if: "false"`:              "",
		`if: "{{ V }}"`:            "if",
		`if: "{{ .Params.n }}"`:    "",
		`if: "{{ .Params.sure }}"`: "if",
		`if: '{{ eq V "a" }}'`:     "",
		`if: '{{ and (eq V "a") (ne (output "a.b") "") }}'`: "",
		`if: '{{ if eq V "a" }}yes{{ end }}'`:               "",
		`if: '{{ if eq V "rare" }}False{{ end }}'`:          "if",

		`call {url: "http://h/{{ V }}?a={{ .Run }}"}`:                            "",
		`call {url: 'http://h/{{ printf "j/%s" V }}'}`:                           "call.url",
		`call {url: "http://h/{{ asPath V }}"}`:                                  "",
		`call {body: '{"a": "{{ V }}", "b": {{ quote V }}}'}`:                    "",
		`call {body: '{"a": {{ V }}}'}`:                                          "",
		`call {body: "[{{ V }}]"}`:                                               "call.body",
		`call {body: "[{{ asList V }}]"}`:                                        "",
		`call {body: "{{ V }}" headers {key: "content-type" value: "text/xml"}}`: "call.body",

		`apply: 'a: {{ V }}\nb: "v{{ V }}"'`: "",
		`apply: "a: [{{ V }}]"`:              "apply",
		`apply: "a: {{ .Params.list }}"`:     "apply",
		`apply: "a: {{ .Machine.Name }}"`:    "apply",

		`machines {steps {script: "#!/bin/sh\nls"}}`:      "",
		`machines {steps {script: "#!/bin/python3\n"}}`:   "",
		`machines {undo {script: "#!/bin/bash\nls"}}`:     "script",
		`machines {steps {script: "echo $OUTPUT_first"}}`: "output",
		`tell: '{{ output "first" }}'`:                    "output",
		`tell: 'output {{ output "first.key" }}'`:         "",
	} {
		w := workflowWith(t, `parameters [{name: "v"}, {name: "n" type: "number"}, {name: "sure" choices: ["yes", "no"]}, {name: "list" default: "[a]"}]
			steps [{name: "first" machines {}}, {name: "it" `+strings.ReplaceAll(step, " V", " .Params.v")+`}]`)
		if got := Differences(w); got != nil {
			t.Errorf("%s without a mark: got %q, want no difference", step, got)
		}
		w.Spec.WrittenFor = Old
		got := strings.Join(Differences(w), "\n")
		if (got == "") != (want == "") || (want != "" && !strings.HasPrefix(got, "step it, "+want+": ")) {
			t.Errorf("%s: got %q, want a difference in %q", step, got, want)
		}
	}
}

// In 0.2.0 the first schedule fired on odd days and on Mondays. Today it fires only on odd Mondays.
func TestScheduleDifferences(t *testing.T) {
	w := workflowWith(t, `written_for: "unknown" triggers [{schedule: "0 0 */2 * mon"}, {schedule: "0 0 */2 * *"}, {schedule: "@every 1h"}, {event: "PoolReady"}]`)
	if got := Differences(w); len(got) != 1 || !strings.HasPrefix(got[0], "schedule 0 0 */2 * mon: ") {
		t.Errorf("got %q, want one difference, in the first schedule", got)
	}
}

func TestNewer(t *testing.T) {
	for spec, want := range map[string]bool{
		`steps {tell: "{{ output \"a\" }}" machines {steps {script: "docker ps --format '{{json .}}'"}}}`: false,
		`parameters {name: "a"} steps {apply: "{{ .Params.a }} {{ .Machine.Name }}"}`:                     false,
		`steps {apply: "{{ .Vars.port }}"}`:                                                               true,
		`steps {apply: "{{ $labels.instance }}"}`:                                                         true,
		`steps {scale {size: "{{ add 1 2 }}"}}`:                                                           true,
		`steps {machines {undo {wait {check {command: "{{ trim .Run }}"}}}}}`:                             true,
	} {
		if got := Newer(workflowWith(t, spec).GetSpec()); got != want {
			t.Errorf("%s: got %t, want %t", spec, got, want)
		}
	}
}

func workflowWith(t *testing.T, spec string) *provisionrv1.Workflow {
	t.Helper()
	w := &provisionrv1.Workflow{}
	if err := prototext.Unmarshal([]byte("spec {"+spec+"}"), w); err != nil {
		t.Fatal(err)
	}
	return w
}

// FromEvents infers from the cluster's events whether a workflow's spec was last written before the upgrade that raised the feature level (Old)
// or after it (no mark). For example, in the history "icr" the cluster is initialized, the workflow is created, and then the level is
// raised, so the workflow is Old.
func TestEventsTellTheRelease(t *testing.T) {
	// A history has one letter for each log entry: see reasons. In addition, l changes only the workflow's labels, and | expires all
	// earlier events.
	reasons := map[rune]string{'i': "ClusterInitialised", 'r': "FeatureLevelRaised", 'c': "WorkflowCreated", 'e': "WorkflowChanged"}
	for history, want := range map[string]string{
		"icl": "", "icr": Old, "ircr": Old, "ic|r": Old, "icrl": Old, "ircl": "", "icre": "", "icr|e": "",
		"icr|": Unknown, "ic|": Unknown, "icerl": Unknown,
	} {
		m := &provisionrv1.Metadata{}
		var events []*provisionrv1.Event
		for i, letter := range history {
			at, now := &provisionrv1.Version{Index: uint64(i)}, timestamppb.New(time.Unix(int64(i), 0))
			events = append(events, &provisionrv1.Event{Reason: reasons[letter], Version: at, Time: now})
			switch letter {
			case 'c':
				m.Version, m.Generation, m.Created = at, 1, now
			case 'e':
				m.Version, m.Generation = at, 2
			case 'l':
				m.Version = at
			case '|':
				events = nil
			}
		}
		all := []*provisionrv1.Workflow{{Metadata: m}}
		if got := FromEvents(all[0], slices.Values(all), slices.Values(events)); got != want {
			t.Errorf("%s: got %q, want %q", history, got, want)
		}
	}
}
