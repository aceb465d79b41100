package pkg

import (
	"context"
	"maps"
	"slices"
)

// saveHolds stores the names of all packages with an apt hold (apt-mark hold) in the agent's state file, as packageNotes.Kept, so that
// restoreHolds can reapply the holds after a transaction. dpkg drops an apt hold when it starts to unpack the package, even if that
// fails. Names that an earlier transaction did not restore stay in the file.
func (p *packages) saveHolds(ctx context.Context) error {
	in, notes, err := p.state(ctx)
	if err != nil {
		return err
	}
	kept := slices.Collect(maps.Keys(in.held))
	kept = append(kept, notes.Kept...)
	slices.Sort(kept)
	if kept = slices.Compact(kept); slices.Equal(kept, notes.Kept) {
		return nil
	}
	return p.updateNotes(func(n *packageNotes) { n.Kept = kept })
}

// restoreHolds reapplies recorded holds that were lost, even if the transaction failed or ctx has ended.
func (p *packages) restoreHolds(ctx context.Context) error {
	ctx = context.WithoutCancel(ctx)
	in, notes, err := p.state(ctx)
	if err != nil || len(notes.Kept) == 0 {
		return err
	}
	if len(in.troubles) > 0 {
		// A killed dpkg leaves its status file out of date. Running dpkg again updates it.
		if err := p.manager.setHolds(ctx, nil, nil); err != nil {
			return err
		}
		if in, notes, err = p.state(ctx); err != nil {
			return err
		}
	}
	lost := slices.DeleteFunc(slices.Clone(notes.Kept), func(name string) bool { return in.held[name] || !in.has(name) })
	if len(lost) > 0 {
		if err := p.manager.setHolds(ctx, lost, nil); err != nil {
			return err
		}
	}
	return p.updateNotes(func(n *packageNotes) { n.Kept = nil })
}
