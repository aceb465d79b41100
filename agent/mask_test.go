package agent

import (
	"context"
	"io"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The machine has a secret named "key" with the value "hush-hush". It is masked in the fields that may quote a program's output, and a
// prefix of it is removed from the end of truncated text. Subject is not masked, because servers act on it. The original report must
// not be modified.
func TestReportsAreMasked(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, host.SecretsDir+"/s-key.1", "hush-hush")
	report := func(text string) *agentv1.Report {
		f := &agentv1.Failure{Subject: "service/hush-hush", Cause: text, Evidence: []string{"first", text}}
		return &agentv1.Report{
			Message: text, Proofs: []*agentv1.Proof{{Found: text, Failure: f}}, Changes: []*agentv1.ResourceChange{{Error: text}},
		}
	}
	for text, want := range map[string]string{"a hush-hush b": "a [secret key] b", "cut hush-h... (b)": "cut ... (b)", "oh...": "oh..."} {
		own := report(text)
		if got := maskSecrets(&h, own); !proto.Equal(got, report(want)) || !proto.Equal(own, report(text)) {
			t.Errorf("%v became %v, want %q in a copy", own, got, want)
		}
	}
}

// printer is a program that only prints.
type printer func(stdout io.Writer)

func (p printer) Stream(_ context.Context, _ host.Command, stdout, _ io.Writer) (int, error) {
	p(stdout)
	return 0, nil
}

// Secrets are masked in the output of journalctl, but not of other programs. The secret ab"cd arrives while the program runs, and is
// printed in three forms: split across two writes, JSON-escaped, and in an array of byte values.
func TestOnlyLogsAreMasked(t *testing.T) {
	const rest = `"cd ab\"cd [27,97,98,34,99,100] ab`
	for program, want := range map[string]string{
		"journalctl": "1 [secret k] [secret k] [27,91,115,101,99,114,101,116,32,107,93] ab", "cat": "1 ab" + rest,
	} {
		h, _, _ := hosttest.New(t)
		r := maskedJournal{printer(func(w io.Writer) {
			io.WriteString(w, "1 ")
			hosttest.Write(t, h, host.SecretsDir+"/s-k.1", "first line\nab\"cd")
			io.WriteString(w, "ab")
			io.WriteString(w, rest)
		}), &h}
		var got strings.Builder
		if _, err := r.Stream(t.Context(), host.Command{Path: program}, &got, nil); err != nil || got.String() != want {
			t.Errorf("%s: got %q, %v, want %q", program, &got, err, want)
		}
	}
}

func TestEarlierSecretsStayMasked(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, host.SecretsDir+"/s-key.1", "hush-hush")
	if err := h.RetireSecret("s-key.1"); err != nil {
		t.Fatal(err)
	}
	if got := maskSecrets(&h, &agentv1.Report{Message: "a hush-hush"}).Message; got != "a [secret key]" {
		t.Errorf("reported %q", got)
	}
	var got strings.Builder
	r := maskedJournal{printer(func(w io.Writer) { io.WriteString(w, "a hush-hush") }), &h}
	if _, err := r.Stream(t.Context(), host.Command{Path: "journalctl"}, &got, nil); err != nil || got.String() != "a [secret key]" {
		t.Errorf("the log has %q, %v", &got, err)
	}
}
