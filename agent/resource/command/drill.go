package command

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/internal/text"
)

// maxDrillNote limits the bytes of the error message that is stored for the drill's report.
const maxDrillNote = 200

// inDrill wraps a command during a drill, which is a test restore of a backup on a temporary machine. That machine is isolated from the
// network, so the command may fail although the backup is good. It is tried once and blocks nothing; the drill reports its failure.
type inDrill struct{ *command }

// Check implements converge.Resource.
func (c inDrill) Check(context.Context) (converge.Change, error) {
	if note, err := once.InDrill(c.host, c.want.Name).Read(); err != nil || note != "" {
		return converge.Change{}, err
	}
	return converge.Change{Diff: "the drill has not tried it yet", Interruptions: c.interruptions}, nil
}

// Apply implements converge.Resource.
func (c inDrill) Apply(ctx context.Context) error {
	_, err := c.command.Check(ctx)
	if err == nil {
		err = c.command.Apply(ctx)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	outcome := once.Succeeded
	if err != nil {
		outcome = text.Clip(c.host.Masks().Replace(err.Error()), maxDrillNote)
	}
	return once.InDrill(c.host, c.want.Name).Write(outcome)
}
