package file

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"unicode"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/text/mask"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// refusal returns the error for a failed validate command, such as `nginx -t`, which the manifest gives to test new files before they
// are installed. subject is the file or service that has the command. The error quotes the command's output, with secrets masked.
func refusal(subject string, r host.Result, hide mask.Set) error {
	output := strings.ToValidUTF8(hide.Replace(string(r.Stdout)+"\n"+string(r.Stderr)), "?")
	var lines []string
	for line := range strings.Lines(output) {
		if line = strings.TrimRightFunc(line, unicode.IsSpace); line != "" {
			lines = append(lines, line)
		}
	}
	return &converge.Refusal{Subject: subject, Why: converge.Failure{
		// The unit could not start with these files, and waiting does not change that.
		Kind:     agentv1.FailureKind_FAILURE_KIND_UNIT,
		Cause:    "validate refuses the new files: " + cmp.Or(vitals.Complaint(lines), fmt.Sprintf("exited with status %d", r.Exit)),
		Evidence: vitals.Excerpt(lines),
		Next:     "the files stay as they are, and running services go on; the agent asks again at least once a minute",
	}}
}

// secretMasks returns the masks that remove the pool's secrets from a command's output. Parsers quote the line or word at which they
// fail, so the masks also cover each word of a secret, and each line of a file with secrets, where a template may have encoded one.
func (g *gate) secretMasks(ctx context.Context) (mask.Set, error) {
	masks := mask.Set{}
	for _, f := range g.files {
		if f.want.Secret != "" {
			masks.Add("line", string(f.want.Content))
		}
	}
	for _, ref := range g.state.Pool.GetSecrets() {
		value, _, err := g.contents.Secret(ctx, "the pool's files", ref.Name)
		if err != nil {
			return nil, err
		}
		words := strings.FieldsFunc(string(value), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
		masks.Add(ref.Name, strings.Join(words, "\n"))
		masks.Add(ref.Name, string(value))
		masks[strings.TrimSpace(string(value))] = "[secret " + ref.Name + "]" // Set directly, so that even a very short secret is masked.
	}
	return masks, nil
}
