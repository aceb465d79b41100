package command

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/once"
	"github.com/provisionr/provisionr/internal/text"
)

// maxDrillNote bounds the cause that is noted for a drill.
const maxDrillNote = 200

// inDrill is a command on the machine of a drill. That machine is cut off, so a command may fail there although the backup is good.
// It is tried once and holds nothing up, and the drill reports its failure.
type inDrill struct{ *command }

// Check implements converge.Resource.
func (c inDrill) Check(context.Context) (converge.Diff, error) {
	if note, err := once.InDrill(c.host, c.want.Name).Read(); err != nil || note != "" {
		return converge.Diff{}, err
	}
	return converge.Diff{Text: "the drill has not tried it yet"}, nil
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
