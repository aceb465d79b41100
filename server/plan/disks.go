package plan

import (
	"cmp"
	"fmt"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/keptdisk"
	"github.com/provisionr/provisionr/server/state/loss"
	"github.com/provisionr/provisionr/server/state/replace"
)

// describeDisks says which kept disks of a slot do not simply go on as they are.
func (r *Plan) describeDisks(pool *provisionrv1.Pool, o outcome, say sayer, c *provisionrv1.Change) {
	soon := o.stays && (o.machine == nil || o.Differs != "")
	switch news := soon || o.To.GetProvider() != o.was.To.GetProvider(); {
	case o.Block != nil && (news || o.was.Block == nil):
		say(&c.Warnings, "the next machine of SLOTS has to wait: %s", o.Block)
	case o.Via != nil && news:
		say(&c.Warnings, "the data of SLOTS is at %s: the next machine starts there, and then moves to %s", o.From, o.To.GetProvider())
	}
	// This plan or an earlier one has said that the slot moves. That also holds if it is scaled away now, and scaling brings it back.
	if o.Via != nil || !o.stays && o.Copies {
		r.consent(loss.Replace, o)
	}
	for _, d := range o.Disks {
		changes := !slices.Contains(o.was.Disks, d) || o.was.Block != nil
		lose := func(kind LossKind, at, format string) {
			say(&c.Losses, format, d, at)
			if changes {
				r.lose(kind, c.Name, fmt.Sprint(o.slot, d))
			}
		}
		switch {
		case d.Number == 0, o.Block != nil:
		case d.Fate == replace.LeftBehind && (soon || changes):
			lose(DiskLeftBehind, o.From, "the next machine of SLOTS starts without the data on kept %s: that is not copied, and stays at %s")
			r.consent(loss.LeaveDisk, o)
			if soon && slices.Contains(state.KeptDisks(o.Via.GetHardware()), d.Number) {
				say(&c.Losses, "until SLOTS has moved, it serves from all its old disks, with data that may be outdated on kept %s", d)
			} else if soon && o.Copies && o.Via == nil {
				say(&c.Losses, "if SLOTS loses its machine before it has moved, it may serve from its old disks again, "+
					"with data that may be outdated on kept %s", d)
			}
		case d.Fate == replace.Returns && (soon || changes):
			lose(DiskReturned, o.To.GetProvider(),
				"the next machine of SLOTS gets the outdated kept %s back, unless you have deleted it: see `provisionr audit cloud %s`")
		case d.Fate == replace.Deleted && o.stays && !o.Misplaced && slices.Contains(state.KeptDisks(o.To.GetHardware()), d.Number):
			say(&c.Warnings, "keep applies only to new machines: %s of SLOTS is still deleted with the machine, so copy its data first", d)
		case d.Fate == replace.Reattached && losesLabel(pool, d):
			say(&c.Warnings, "kept %s of SLOTS is known by its label: write `label: %s` for its file system", d, d.Label)
		}
		r.describeSize(o, d, say, c)
	}
	if soon && o.Block == nil {
		r.describeUncopied(o, say, c)
	}
	if o.stays && state.FallsBack(pool) {
		r.describeFallback(pool, o, soon, say, c)
	}
}

// describeUncopied names the old disks that may hold a slot's only data, if its next machine gets an empty disk at the same provider.
func (r *Plan) describeUncopied(o outcome, say sayer, c *provisionrv1.Change) {
	kept := state.KeptDisks(o.To.GetHardware())
	if r.KeptDisks == nil || len(kept) == 0 || o.Copies || o.Via != nil || o.machine != nil && !o.Misplaced {
		return
	}
	listed, _ := r.KeptDisks(o.To.GetProvider()) // A provider that does not answer must not stop the plan.
	listed = slices.DeleteFunc(slices.Clone(listed), func(d *provisionrv1.KeptDisk) bool { return d.GetSlot() != o.slot })
	for _, d := range keptdisk.At(o.To.GetProvider(), listed) {
		attached := func(other *provisionrv1.KeptDisk) bool {
			return other.GetSet() == o.Set && other.GetNumber() == d.GetNumber()
		}
		if slices.Contains(kept, d.GetNumber()) && !slices.ContainsFunc(listed, attached) && d.Content(r.Before) == keptdisk.NotCopied {
			say(&c.Warnings, "disk %d of SLOTS starts empty: the old disk %s is not attached, and may be the only one with its data", d.GetNumber(), d.Name())
		}
	}
}

// describeFallback names outdated disks at another provider of a pool that falls back. A slot without a machine may go to any of them.
func (r *Plan) describeFallback(pool *provisionrv1.Pool, o outcome, soon bool, say sayer, c *provisionrv1.Change) {
	home := replace.Data(r.After, o.slot)
	if !home.GetReleased() || home.GetProvider() == o.To.GetProvider() {
		return
	}
	for _, mount := range home.GetDisks() {
		d := replace.Disk{Number: mount.GetNumber(), Path: mount.GetPath()}
		mayReturn := func(p *provisionrv1.Pool) bool {
			return state.FallsBack(p) && state.Names(p, home.GetProvider()) && slices.Contains(state.KeptDisks(p.GetSpec().GetHardware()), d.Number)
		}
		if !mayReturn(pool) {
			continue
		}
		changes := !mayReturn(r.Before.Pool(c.Name))
		if changes {
			r.lose(DiskReturned, c.Name, fmt.Sprint(o.slot, d))
		}
		if soon || changes {
			say(&c.Losses, "the next machine of SLOTS gets the outdated kept %s back if it is launched at %s: see `provisionr audit cloud %[2]s`",
				d, home.GetProvider())
		}
	}
}

// losesLabel reports whether a pool looks for another label on a disk, as it does by default with another path.
func losesLabel(pool *provisionrv1.Pool, d replace.Disk) bool {
	return d.Path != "" && slices.ContainsFunc(pool.GetSpec().GetFilesystems(), func(f *provisionrv1.Filesystem) bool {
		return f.GetDisk() == d.Number && replace.LabelOf(f) != d.Label
	})
}

// describeSize says what comes of a size that differs from that of a kept disk.
func (r *Plan) describeSize(o outcome, d replace.Disk, say sayer, c *provisionrv1.Change) {
	wanted := state.SizeOf(o.To, cmp.Or(d.Onto, d.Number))
	copied, resized := d.Fate == replace.Copied, wanted != state.SizeOf(o.was.To, d.Number)
	if !o.stays || d.Fate == replace.Deleted || !copied && !resized {
		return
	}
	var listed []*provisionrv1.KeptDisk
	if r.KeptDisks != nil {
		listed, _ = r.KeptDisks(o.From) // If the provider does not answer, the recorded size is used.
	}
	switch has := o.RealGib(r.Before, o.machine, d.Number, listed); {
	case copied && o.CopyGib(r.After, o.machine, d, has) > wanted:
		say(&c.Warnings, "disk %d of SLOTS has %d GiB, so its copy gets %[2]d GiB too, although sizeGib is %d", d.Number, has, wanted)
	case copied && has > wanted:
		say(&c.Warnings, "disk %d of SLOTS is copied from %d GiB onto %d GiB: if the data does not fit, the copy fails and the old machine "+
			"stays; set sizeGib to %[2]d to be sure", d.Number, has, wanted)
	case d.Fate == replace.Reattached && has > wanted:
		say(&c.Warnings, "disk %d stays larger than %d GiB on SLOTS: a kept disk never shrinks", d.Number, wanted)
	case resized && slices.Contains(o.Growths, replace.Growth{Disk: d.Number, Gib: wanted}):
		say(&c.Outlook, "disk %d grows in place to %d GiB on SLOTS, and cannot shrink again", d.Number, wanted)
	}
}
