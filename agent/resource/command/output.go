package command

import (
	"context"
	"io"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/fetch"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxOutput is how many of the last bytes of a run's output are read. A failure keeps only the last lines of them.
const maxOutput = 16 << 10

// failure returns an error for the operator, with the end of the script's log and a command that shows all of it. next says what
// happens next or what to do.
func (c *command) failure(ctx context.Context, cause, next string) error {
	f := c.describe(ctx, cause, next, c.output())
	f.Command = "provisionr exec " + c.state.Machine.GetName() + " -- cat " + c.stateFile(".log").Path
	return f
}

// output returns the last whole lines of the log, or "" if it cannot be read.
func (c *command) output() string {
	log, err := conffile.Open(c.host, c.stateFile(".log").Path)
	if err != nil {
		return ""
	}
	defer log.Close()
	_, seekErr := log.Seek(-maxOutput, io.SeekEnd)
	content, _ := io.ReadAll(io.LimitReader(log, maxOutput))
	// Seeking fails if the log is shorter than maxOutput, so all of it was read.
	if seekErr != nil {
		return string(content)
	}
	// The first line may begin within a secret, whose rest would not be recognised.
	_, whole, _ := strings.Cut(string(content), "\n")
	return whole
}

// describe returns a failure with a script's output, secrets masked, as evidence. The last line of the output is appended to cause, as
// in "the script failed (exit 1): no space".
func (c *command) describe(ctx context.Context, cause, next, output string) *converge.Failure {
	f := &converge.Failure{Kind: agentv1.FailureKind_FAILURE_KIND_STEP, Cause: cause, Next: next}
	output = strings.ToValidUTF8(c.mask(ctx, output), "?")
	f.Evidence = strings.FieldsFunc(strings.TrimSpace(output), func(r rune) bool { return r == '\n' || r == '\r' })
	if len(f.Evidence) > 0 {
		f.Cause += ": " + strings.TrimSpace(f.Evidence[len(f.Evidence)-1])
	}
	return f
}

// mask hides the pool's secrets, which a script may also have read from a file, and the password of the proxy.
func (c *command) mask(ctx context.Context, output string) string {
	masks := c.host.Masks().In(output)
	if url := c.state.Machine.GetHttpProxy(); url != "" {
		masks[url] = fetch.Redacted(url)
	}
	for _, ref := range c.state.Pool.GetSecrets() {
		value, _, err := c.renderer.Secret(ctx, c.Name(), ref.Name)
		if err != nil {
			return "the output is withheld, because secret " + ref.Name + " cannot be read to mask it"
		}
		masks.Add(ref.Name, string(value))
	}
	return masks.Replace(output)
}
