// Package changetest asks an agent's resource about its change in the way that a run does.
package changetest

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge"
)

// Interrupts checks r, and words the interruptions of its change that need a turn. It returns "" if there are none.
func Interrupts(ctx context.Context, r converge.Resource) (string, error) {
	change, err := r.Check(ctx)
	if err != nil || change.Empty() || change.Interruptions == nil {
		return "", err
	}
	list, err := change.Interruptions(ctx)
	return list.NeedingTurn().String(), err
}
