package service

import (
	"context"
	"errors"
	"slices"

	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// unitFilesOf returns the paths of the units and drop-ins whose every line comes from the pool.
func unitFilesOf(pool *agentv1.PoolComponent) (paths []string) {
	for _, want := range pool.GetServices() {
		if want.Content != nil {
			paths = append(paths, contentPath(want.Name))
		}
		if want.Override != nil {
			paths = append(paths, overridePath(want.Name))
		}
	}
	for _, f := range pool.GetFiles() {
		whole := f.GetParts() == nil && f.GetLink() == "" && !f.GetAbsent() && !f.IfMissing
		if whole && systemdunit.IsUnitFile(f.Path) {
			paths = append(paths, f.Path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// vetUnitFiles returns a refusal if systemd would ignore a line of the files of the unit or its template.
func (s *service) vetUnitFiles(ctx context.Context) error {
	for _, unit := range s.units {
		files, err := s.unrejectedUnitFiles(unit)
		if err != nil {
			return err
		}
		for _, f := range files {
			if err := systemdunit.Vet(ctx, s.host, s.Name(), &f); err != nil {
				return err
			}
		}
	}
	return nil
}

// vet refuses a change without waiting for the machine's turn. It leaves that to Apply if the unit is down, and so must still be started.
func (s *service) vet(ctx context.Context) error {
	if s.Down(ctx) {
		return nil
	}
	return s.vetUnitFiles(ctx)
}

// resumeIfRefused returns the refusal of the unit's new files, if any. A unit that has run before is then started with those that it has.
func (s *service) resumeIfRefused(ctx context.Context) error {
	refusal := s.vetUnitFiles(ctx)
	if refusal == nil || !s.Down(ctx) {
		return refusal
	}
	if fresh, err := s.New(ctx); err != nil || fresh {
		return errors.Join(refusal, err)
	}
	return errors.Join(refusal, s.Resume(ctx))
}

// failIgnoredLines fails an otherwise proven verdict if a file with lines that systemd ignores is in place. The services run as they
// always have, so the machine stays in service.
func failIgnoredLines(p *prove.Round, v prove.Verdict) prove.Verdict {
	if v.State != agentv1.ProofState_PROOF_STATE_PROVEN {
		return v
	}
	switch ignored, err := systemdunit.IgnoredInPlace(p.Host); {
	case err != nil:
		return prove.Unprovable(v.Expected, prove.FirstLine(err.Error()), "see the machine's events")
	case ignored != "":
		v = prove.Failed(v.Expected, ignored, "correct or remove these lines in the pool's manifest")
		v.StillServes = true
	}
	return v
}
