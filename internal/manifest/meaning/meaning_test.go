package meaning

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Each case renders a template, in which V is a parameter with the given value, under the semantics of 0.2.0 (old) and of the current
// release. If the release is unknown, the template must be refused unless both agree.
func TestMeanings(t *testing.T) {
	type read = func(Reader, string) (string, error)
	body := func(kind string) read {
		return func(r Reader, s string) (string, error) {
			return r.Body(&provisionrv1.HttpCall{Body: s, Headers: map[string]string{"content-type": kind}})
		}
	}
	condition := func(r Reader, s string) (string, error) {
		value, _, err := r.Condition(s)
		return fmt.Sprint(value), err
	}
	script := func(r Reader, s string) (string, error) {
		command, err := r.Release.Script(s)
		// Skip the five words of the launcher, which leaves the interpreter, or nothing if /bin/sh runs the script directly.
		return strings.Join(command[min(5, len(command)):], " "), err
	}
	const refused = "refused"
	for _, c := range []struct {
		read                          read
		template, value, old, current string
	}{
		{body(""), `[{{ V }}]`, "1,2,3", `[1,2,3]`, `["1,2,3"]`},
		// In the old release a value is pasted in as text, and is refused if that would add a field. In the current release it is
		// escaped. The functions asList, asIs and asPath state the author's intention, so both releases agree on them.
		{body(""), `[{{ asList V }}]`, `1, a"]`, `[1,"a\"]"]`, `[1,"a\"]"]`},
		{body(""), `{"a":[{{ V }}]}`, `1],"b":[2`, refused, `{"a":["1],\"b\":[2"]}`},
		{body(""), `{ {{ asIs V }} }`, `"b":2`, `{ "b":2 }`, `{ "b":2 }`},
		{body(""), `["{{ V }}"]`, `a\nb`, `["a\nb"]`, `["a\\nb"]`},
		{body("text/xml"), `<a>{{ V }}</a>`, `<b/>`, refused, `<a>&lt;b/&gt;</a>`},
		{body("application/x-www-form-urlencoded"), `a={{ V }}`, `1&b`, refused, `a=1%26b`},
		{body("application/x-www-form-urlencoded"), `{{ V }}`, `a&b`, `a&b`, `a%26b`},
		{Reader.URL, `http://h/{{ printf "j/%s" V }}`, "a/b", "http://h/j/a%2Fb", "http://h/j%2Fa%2Fb"},
		{Reader.URL, `http://h/{{ asPath V }}`, "a/b?", "http://h/a/b%3F", "http://h/a/b%3F"},
		{Reader.URL, `http://h/{{ asPath V }}`, "a/../b", refused, refused},
		{Reader.URL, `http://h/a/{{ V }}`, "", "http://h/a/", refused},
		{Reader.URL, `http://h.test{{ V }}/`, ".example", refused, refused},
		{Reader.URL, `http://{{ V }}/`, "h:80", "http://h:80/", "http://h:80/"},
		{Reader.Manifest, `{{ output "gen" }}`, "a: 1", "a: 1", "a: 1"},
		{Reader.Manifest, `a:   {{ V }}`, "1", "a: 1", "a: 1"},
		{Reader.Manifest, `a: [{{ V }}]`, "x,z", "a: [x,z]", "a: ['x,z']"},
		{Reader.Manifest, `a: [{{ asList V }}]`, "x,z", "a: [x, z]", "a: [x, z]"},
		{Reader.Manifest, `{a: {{ V }}, b: 1}`, "1, c: 2} #", refused, "{a: '1, c: 2} #', b: 1}"},
		{Reader.Manifest, "a: 1\n{{ V }}\n", "", "a: 1", refused},
		{Reader.Manifest, "a:{{ asIs V | nindent 1 }}", "b: 2", "a:\n b: 2", "a:\n b: 2"},
		{Reader.Text, `{{ quote V }}`, "\x1b", `"\x1b"`, `"\u001b"`},
		{condition, `{{ V }}`, "no", "true", "false"},
		{script, "#!/bin/bash\n", "", "", "/bin/bash -e"},
		{script, "#!/bin/python3\n", "", "/bin/python3", "/bin/python3"},
	} {
		wants := map[Release]string{Old: c.old, Current: c.current, Unknown: refused}
		if c.old == c.current {
			wants[Unknown] = c.old
		}
		for release, want := range wants {
			r := Reader{release, &tmpl.Budget{Operations: maxOperations}, tmpl.Run{Params: map[string]any{"v": c.value}}, constantOutput(c.value)}
			got, err := c.read(r, strings.ReplaceAll(c.template, "V", ".Params.v"))
			if err != nil {
				got = refused
			}
			if strings.TrimSpace(got) != want {
				t.Errorf("%s with %q for %q: got %q, %v; want %q", c.template, c.value, release, got, err, want)
			}
		}
	}
}

// In 0.2.0 the schedule fires on odd days or Mondays, so first on Saturday, January 3. In the current release it needs both, so it
// fires on Monday, January 5. If the release is unknown, the earlier time is returned and marked as disputed.
func TestSchedule(t *testing.T) {
	for release, day := range map[Release]int{Old: 3, Current: 5, Unknown: 3} {
		s, _ := release.Schedule(&provisionrv1.WorkflowTrigger{Schedule: "0 0 */2 * mon"})
		if at := s.Next(time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)); at.Day() != day || s.Disputed(at) != (release == Unknown) {
			t.Errorf("%q: got %v, disputed: %t; want day %d, disputed only if the release is unknown", release, at, s.Disputed(at), day)
		}
	}
}

func TestCheckAndWarnings(t *testing.T) {
	spec := &provisionrv1.WorkflowSpec{
		Parameters: []*provisionrv1.WorkflowParameter{{Name: "v"}},
		Triggers:   []*provisionrv1.WorkflowTrigger{{Schedule: "0 0 30 2 *"}, {Schedule: "@every 1h"}, {Event: "PoolReady"}},
		Steps: []*provisionrv1.WorkflowStep{
			{Name: "same", Call: &provisionrv1.HttpCall{Url: "http://h/{{ .Params.v }}", Body: `{"a": "{{ .Params.v }}"}`}},
			{Name: "list", Call: &provisionrv1.HttpCall{Url: "http://h", Body: `[{{ .Params.v }}]`}},
		},
	}
	if got := Warnings(spec); len(got) != 2 || !strings.Contains(got[0], "never comes") || !strings.HasPrefix(got[1], "step list") {
		t.Errorf("got the warnings %q, want one about February 30 and one about step list", got)
	}
	for value, want := range map[string]error{"1": nil, "1,2": ErrUnknown} {
		if err := Unknown.Check(spec, sampleData(spec, value)); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", value, err, want)
		}
	}
}

// Of infers from the cluster's events whether a workflow's spec was last written before the upgrade that raised the feature level (Old)
// or after it (Current). For example, in the history "icr" the cluster is initialized, the workflow is created, and then the level is
// raised, so the workflow is Old.
func TestEventsTellTheRelease(t *testing.T) {
	// A history has one letter for each log entry: see reasons. In addition, l changes only the workflow's labels, and | expires all
	// earlier events.
	reasons := map[rune]string{'i': "ClusterInitialised", 'r': "FeatureLevelRaised", 'c': "WorkflowCreated", 'e': "WorkflowChanged"}
	for history, want := range map[string]Release{
		"icl": Current, "icr": Old, "ircr": Old, "ic|r": Old, "icrl": Old, "ircl": Current, "icre": Current, "icr|e": Current,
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
		if got := Of(all[0], changedLevel, slices.Values(all), slices.Values(events)); got != want {
			t.Errorf("%s: got %q, want %q", history, got, want)
		}
	}
}
