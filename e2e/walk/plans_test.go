package walk

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// pool records what the simulated operator has been told about a pool. The random walk reads each plan (the preview of a change) as a
// person would, and later checks it against what happened. For example, after the line "machine db-1 is replaced", deleting that
// machine is allowed; without such a line or a fault, the deletion fails the test.
type pool struct {
	name string
	// spec is the pool's last known spec. It remains after the pool is deleted.
	spec *provisionrv1.PoolSpec
	// deletionsAnnounced is set if a plan has announced a rule that deletes machines later, such as a ttl or autoscaling.
	deletionsAnnounced bool
	// mayHalt is set if something that justifies a halted rollout has happened since the pool last settled.
	mayHalt bool
	// maySkipDrain is set if, since then, a cloud has been down or the operator has used --at-once, so that machines may stop without
	// draining.
	maySkipDrain bool
	// protected means that the operator has set safety.protect. protectedSize is the largest size since then.
	protected     bool
	protectedSize uint32
	// predictions come from the last executed plan, and generation is the version of the spec that the plan created.
	generation  uint64
	predictions []prediction
	// placeOfRows and startsEmpty are what the pool's record lastRead says about the data that it backs up.
	lastRead    *provisionrv1.Pool
	placeOfRows string
	startsEmpty bool
}

// prediction is a line of a plan, and a test of whether it has come true.
type prediction struct {
	line     string
	cameTrue func() bool
}

// These patterns extract slots and announced losses from the text of plans and API responses, as an operator would read them.
var (
	slotName              = regexp.MustCompile(`\b(?:db|web)-\d+\b`)
	slotRanges            = regexp.MustCompile(`\b(db|web)-\[([\d,-]+)\]`)
	announcesDeletion     = regexp.MustCompile(`^machine \S+ is (replaced|deleted)|^the replacement of|(be|then) replaced|then deleted|replaced now|then moves`)
	announcesDeletionRule = regexp.MustCompile(`machines are deleted \S+ after|is replaced \S+ after its launch|not needed for \S+ are deleted`)
	announcesMissingData  = regexp.MustCompile(`without the data on kept disk (\d)(?: \((\S+)\))?`)
	announcesOutdatedData = regexp.MustCompile(`(?:gets the outdated|may be outdated on) kept disk (\d)(?: \((\S+)\))?`)
	startsEmpty           = regexp.MustCompile(`^what is in (.+) on .* does not move`)
	movesTo               = regexp.MustCompile(` will move from .*? to (.*)`)
)

// noLastBackup begins the warning about machines whose agents are disconnected.
const noLastBackup = "no last backup of"

// slotsIn returns the slots that a sentence names, one by one or as in db-[1-3,5].
func slotsIn(sentence string) []string {
	names := slotName.FindAllString(sentence, -1)
	for _, match := range slotRanges.FindAllStringSubmatch(sentence, -1) {
		for numbers := range strings.SplitSeq(match[2], ",") {
			first, last, _ := strings.Cut(numbers, "-")
			for n := must(strconv.Atoi(first)); n <= must(strconv.Atoi(cmp.Or(last, first))); n++ {
				names = append(names, fmt.Sprint(match[1], "-", n))
			}
		}
	}
	return names
}

// acceptLosses parses a sentence of a plan or response, and marks the machines and data that it mentions as allowed to be lost.
func (w *walk) acceptLosses(sentence string) {
	w.log("  loss: %s", sentence)
	w.losses = append(w.losses, sentence)
	for _, name := range slotsIn(sentence) {
		s := w.slot(name)
		s.mayLoseMachine = s.mayLoseMachine || announcesDeletion.MatchString(sentence)
		if strings.HasPrefix(sentence, noLastBackup) {
			w.acceptLossOfUnsavedRows(name)
		}
		for label, v := range s.volumes {
			names := func(match []string) bool {
				return path.Base(match[2]) == label || match[2] == "" && w.hasLabel(name, match[1], label)
			}
			empty := startsEmpty.FindStringSubmatch(sentence)
			switch {
			case strings.Contains(sentence, "returns to the old disks"):
				v.mayBeLost, v.mayBeOutdated = true, true
			case strings.HasPrefix(sentence, "the replacement of") && v.lastWriter != nil && v.lastWriter != w.holder(name):
				v.mayBeOutdated = true // The replacement made the last write, which is lost with it.
			case strings.Contains(sentence, "leaves the data behind"), empty != nil && strings.Contains(empty[1], label):
				v.mayBeLost = true
			}
			v.mayBeLost = v.mayBeLost || slices.ContainsFunc(announcesMissingData.FindAllStringSubmatch(sentence, -1), names)
			v.mayBeOutdated = v.mayBeOutdated || slices.ContainsFunc(announcesOutdatedData.FindAllStringSubmatch(sentence, -1), names)
		}
	}
}

// hasLabel reports whether a slot has a kept disk with a number and a label.
func (w *walk) hasLabel(slot, number, label string) bool {
	for _, d := range w.disks {
		if d.slot == slot && fmt.Sprint(d.number) == number && d.label == label {
			return true
		}
	}
	return false
}

// approve executes a plan by calling carryOut, and records the plan's losses, warnings and predictions. before is the state that was
// planned from.
func (w *walk) approve(before *state.Snapshot, c *provisionrv1.Change, carryOut func() error) error {
	if err := carryOut(); err != nil || c.GetAction() == "none" {
		return err
	}
	w.log("  plan: %q", slices.Concat(c.Machines, c.Moves, c.Warnings))
	p, stored := w.pools[c.Name], w.Read().Pool(c.Name)
	for _, line := range c.Losses {
		w.acceptLosses(line)
	}
	w.recordProtection(p, c)
	p.deletionsAnnounced = p.deletionsAnnounced || slices.ContainsFunc(slices.Concat(c.Losses, c.Outlook), announcesDeletionRule.MatchString)
	for _, line := range c.Warnings {
		if strings.HasPrefix(line, "if the rollout fails") || strings.HasPrefix(line, noLastBackup) {
			w.acceptLosses(line)
		}
		for _, name := range slotsIn(line) {
			s := w.slot(name)
			s.mayWait = s.mayWait || strings.Contains(line, "has to wait")
			s.mayLoseMachine = s.mayLoseMachine || announcesDeletion.MatchString(line)
			p.mayHalt = p.mayHalt || s.mayWait
		}
	}
	p.spec = cmp.Or(stored.GetSpec(), p.spec)
	p.mayHalt = p.mayHalt || hasCrashingConfig(p.spec)
	p.generation, p.predictions = stored.GetMetadata().GetGeneration(), w.predictions(before, c)
	return nil
}

func hasCrashingConfig(s *provisionrv1.PoolSpec) bool {
	return s != nil && s.Files[0].GetContent() == badConfig
}

func (w *walk) predictions(before *state.Snapshot, c *provisionrv1.Change) (all []prediction) {
	for _, line := range c.Machines {
		slot := slotName.FindString(line)
		old := before.Slot(slot)
		all = append(all, prediction{line, func() bool {
			switch strings.TrimSuffix(line, " "+slot) {
			case "delete":
				return w.holder(slot) == nil
			case "delete the replacement of":
				mayStay := func(line string) bool {
					return strings.Contains(line, slot) && strings.Contains(line, "may still take over")
				}
				return w.machine(old.GetHeir()) == nil || slices.ContainsFunc(c.Warnings, mayStay)
			case "replace":
				return w.machine(old.GetHolder()) == nil && w.holder(slot).serves()
			}
			return w.holder(slot).serves()
		}})
	}
	for _, line := range c.Moves {
		if to := movesTo.FindStringSubmatch(line); to != nil && !strings.Contains(line, "or to the next provider") {
			for _, slot := range slotsIn(line) {
				arrived := func() bool { return w.holder(slot).serves() && strings.Contains(to[1], w.holder(slot).provider) }
				all = append(all, prediction{line, arrived})
			}
		}
	}
	return all
}

// checkSettled checks that a settled pool matches its last plan and its spec. It then resets the accepted losses, so that they do not
// excuse later ones.
func (w *walk) checkSettled(p *pool) {
	stored := w.Read().Pool(p.name)
	for _, predicted := range p.predictions {
		if stored.GetMetadata().GetGeneration() != p.generation {
			break // It has been resized or undone since.
		}
		if w.count("seen", "predictions checked"); !predicted.cameTrue() {
			w.fail("a prediction does not come true", "%s", predicted.line)
		}
	}
	s := stored.GetSpec()
	p.predictions, p.mayHalt, p.maySkipDrain = nil, false, false
	expiresOrShrinks := !p.protected && (cmp.Or(s.GetTtl(), s.GetMachineTtl()) != nil || s.GetScaling() != nil)
	p.deletionsAnnounced = p.deletionsAnnounced && (expiresOrShrinks || s.GetSpot().GetReturnAfter() != nil)
	for _, m := range w.machinesOf(p.name) {
		if lacks := w.unmetRequirement(m, s); lacks != "" {
			w.fail("a settled pool differs from its spec", "%s (%.6s) lacks its %s", m.slot, m.id, lacks)
			return
		}
		slot := w.slot(m.slot)
		slot.mayLoseMachine, slot.mayWait, slot.needsApproval, slot.faults, m.mayBeDeleted = false, false, false, 0, false
		slot.ledger.givenUp = false
		for _, f := range s.Filesystems {
			if m.mounts[f.Path].kept && s.Hardware.Disks[f.Disk-1].Keep {
				slot.volumes[f.Label].mayBeLost, slot.volumes[f.Label].mayBeOutdated = false, false
			}
		}
	}
}

func (w *walk) machinesOf(pool string) []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.launch.Pool != pool || m.launch.ForImage })
}

// unmetRequirement names something that a spec asks for and a machine does not have, or returns "".
func (w *walk) unmetRequirement(m *machine, s *provisionrv1.PoolSpec) string {
	switch {
	case !m.serves(), s.Files[0].Secret == "" && m.config != s.Files[0].GetContent():
		return "service"
	case !slices.Contains(spec.Providers(s), m.provider):
		return "provider"
	case m.launch.GetChoice().GetCpus() < s.GetHardware().GetCpus() && len(m.launch.GetHardware().GetTypes()) == 0:
		return "processors"
	case !proto.Equal(m.launch.Os, s.Os):
		return "operating system"
	case slices.ContainsFunc(s.Filesystems, func(f *provisionrv1.Filesystem) bool { return m.mounts[f.Path] == nil }):
		return "file systems"
	}
	wanted := s.GetHardware().GetDisks()
	for _, d := range must(provider.KeptDisks(w.ctx, w.Providers[m.provider], m.slot)) {
		if d.Machine == m.id && int(d.Number) <= len(wanted) && d.SizeGib < wanted[d.Number-1].SizeGib {
			return "disk space"
		}
	}
	return ""
}
