package network

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/sshport"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

// maxFact bounds what is read of a manager's file.
const maxFact = 256 << 10

// New returns the resource for the primary interface, if there are settings to apply or remove.
func New(s *desired.State, h *host.Host) []converge.Resource {
	want, err := parse(s.Pool.GetNetworking())
	if err == nil && want.empty() && !conffile.Exists(h, recordPath) {
		return nil
	}
	return []converge.Resource{&network{host: h, address: s.Machine.GetAddress(), want: want, pool: starts.Of(s, h), parseErr: err}}
}

// losses warns if no interface has the machine's address, because the wrong host may have been adopted. It is not an error, because the
// same is true behind NAT.
func losses(_ context.Context, s *desired.State, _ *host.Host) ([]string, error) {
	address := s.Machine.GetAddress()
	own, err := rtnl.Addresses()
	if err != nil || address == "" || slices.ContainsFunc(own, func(a rtnl.Address) bool { return a.Prefix.Addr().String() == address }) {
		return nil, err
	}
	return []string{"this host does not have address " + address + ": unless it is behind NAT, the wrong host is changed"}, nil
}

// network is the resource that manages the MTU, extra addresses and routes of the primary interface.
type network struct {
	host *host.Host
	// address identifies the machine's primary interface.
	address string
	want    config
	pool    *starts.Pool
	// parseErr is the error from parsing want.
	parseErr error
}

// Name implements converge.Resource.
func (n *network) Name() string { return "network/own" }

// Traits implements converge.Resource.
func (n *network) Traits() converge.Traits {
	return converge.Traits{
		Triggers: []converge.Trigger{{Kind: converge.OnNetwork}, {Kind: converge.OnFile, Name: recordPath}},
		Guard:    n.guard,
	}
}

// situation combines the interface's current state, the stored record of the agent's additions, the desired file for the network
// manager (nil if there is none), and the required change.
type situation struct {
	now    linkState
	before record
	file   *conffile.File
	change change
}

func (n *network) readSituation() (*situation, error) {
	if n.parseErr != nil {
		return nil, n.parseErr
	}
	before, err := readRecord(n.host)
	if err != nil {
		return nil, err
	}
	now, err := primaryLink(n.address, before.Link)
	if err != nil {
		return nil, err
	}
	f, err := n.facts(now.link)
	if err != nil {
		return nil, err
	}
	m, file := detect(f)
	return &situation{now: now, before: before, file: m.file(file, now.link.Name, n.want), change: diff(now, n.want, before)}, nil
}

// primaryLink finds the interface that has the machine's address, or the one that was changed before.
func primaryLink(address, name string) (linkState, error) {
	links, err := rtnl.Links()
	if err != nil {
		return linkState{}, err
	}
	addresses, err := rtnl.Addresses()
	if err != nil {
		return linkState{}, err
	}
	i := slices.IndexFunc(addresses, func(a rtnl.Address) bool { return a.Prefix.Addr().String() == address })
	l := slices.IndexFunc(links, func(l rtnl.Link) bool {
		if i >= 0 {
			return l.Index == addresses[i].Link
		}
		return l.Name == name
	})
	if l < 0 {
		return linkState{}, errs.New(errs.Unavailable, "cannot find the machine's own interface: none has address %q", address)
	}
	now := linkState{link: links[l]}
	for _, a := range addresses {
		if a.Link == now.link.Index {
			now.addresses = append(now.addresses, a.Prefix)
		}
	}
	now.routes, err = rtnl.Routes()
	return now, err
}

func (n *network) facts(l rtnl.Link) (facts, error) {
	f := facts{linkName: l.Name}
	for path, to := range map[string]*string{
		fmt.Sprintf("/run/systemd/netif/links/%d", l.Index):    &f.networkd,
		fmt.Sprintf("/run/NetworkManager/devices/%d", l.Index): &f.networkManager,
		"/etc/network/interfaces":                              &f.interfaces,
		"/run/network/ifstate":                                 &f.ifstate,
	} {
		b, err := conffile.ReadOptional(n.host, path, maxFact)
		if err != nil {
			return facts{}, err
		}
		*to = string(b)
	}
	more, err := conffile.List(n.host, "/etc/network/interfaces.d", "*")
	if err != nil {
		return facts{}, err
	}
	for _, name := range more {
		b, err := conffile.Read(n.host, "/etc/network/interfaces.d/"+name, maxFact)
		if err != nil {
			return facts{}, err
		}
		f.interfaces += "\n" + string(b)
	}
	return f, nil
}

// Check implements converge.Resource.
func (n *network) Check(context.Context) (converge.Change, error) {
	s, err := n.readSituation()
	if err != nil {
		return converge.Change{}, err
	}
	diffs := []string{s.change.text(s.now)}
	if s.file != nil {
		d, err := conffile.Check(n.host, s.file)
		if err != nil {
			return converge.Change{}, err
		}
		diffs = append(diffs, d)
	}
	if s.hasStaleFile() {
		diffs = append(diffs, s.before.File+": exists, wanted absent")
	}
	// The interface is right but the record is not, as after an interrupted Apply. Report a difference so that Apply rewrites the
	// record.
	if len(strings.Join(diffs, "")) == 0 && !s.recordIsCurrent(n.want) {
		diffs = append(diffs, "the additions to the interface are not recorded")
	}
	return converge.Change{Diff: textdiff.Join(diffs...), Interruptions: n.interruptions}, nil
}

// hasStaleFile reports whether a file is left from another manager.
func (s *situation) hasStaleFile() bool {
	return s.before.File != "" && (s.file == nil || s.file.Path != s.before.File)
}

// recordIsCurrent reports whether the stored record is up to date.
func (s *situation) recordIsCurrent(want config) bool {
	after := s.recordAfter(want)
	b := s.before
	return b.Link == after.Link && b.File == after.File && b.OldMTU == after.OldMTU && b.MTU == after.MTU &&
		slices.Equal(b.Addresses, after.Addresses) && slices.Equal(b.Routes, after.Routes)
}

// recordAfter returns the record for the completed change. It omits pre-existing addresses and routes, so that they are never removed.
func (s *situation) recordAfter(want config) record {
	if want.empty() {
		return record{}
	}
	after := record{Link: s.now.link.Name, config: config{MTU: want.MTU}}
	if s.file != nil {
		after.File = s.file.Path
	}
	if want.MTU != 0 {
		after.OldMTU = cmp.Or(s.before.OldMTU, s.now.link.MTU)
	}
	during := s.recordDuring(want)
	for _, x := range want.Addresses {
		if slices.Contains(during.Addresses, x) {
			after.Addresses = append(after.Addresses, x)
		}
	}
	for _, x := range want.Routes {
		if slices.Contains(during.Routes, x) {
			after.Routes = append(after.Routes, x)
		}
	}
	after.Placed = after.Routes
	return after
}

// recordDuring returns the record for a change in progress, which covers both old and new additions.
func (s *situation) recordDuring(want config) record {
	during := record{Link: s.now.link.Name, File: s.before.File, OldMTU: s.before.OldMTU, config: config{MTU: cmp.Or(want.MTU, s.before.MTU)}}
	if during.MTU != 0 && during.OldMTU == 0 {
		during.OldMTU = s.now.link.MTU
	}
	if during.File == "" && s.file != nil {
		during.File = s.file.Path
	}
	during.Addresses = slices.Concat(s.before.Addresses, subtract(s.change.newAddresses, s.before.Addresses))
	during.Routes = slices.Concat(s.before.Routes, subtract(s.change.newRoutes, s.before.Routes))
	during.Placed = s.before.Placed
	return during
}

// Apply implements converge.Resource.
func (n *network) Apply(context.Context) error {
	s, err := n.readSituation()
	if err != nil {
		return err
	}
	// Record the additions before making them, so that they can be removed even if Apply is interrupted.
	if err := writeRecord(n.host, s.recordDuring(n.want)); err != nil {
		return err
	}
	if err := s.change.apply(s.now.link.Index, s.before.Placed); err != nil {
		return err
	}
	if s.hasStaleFile() {
		if err := conffile.Remove(n.host, s.before.File); err != nil {
			return err
		}
	}
	if s.file != nil {
		if err := conffile.Apply(n.host, s.file); err != nil {
			return err
		}
	}
	return writeRecord(n.host, s.recordAfter(n.want))
}

// guard describes the connectivity to confirm after Apply, because a wrong route or MTU can cut the machine off. The agent undoes the
// change unless the SSH port stays reachable.
func (n *network) guard() converge.Guard {
	fingerprint := fmt.Sprintf("mtu %d addresses %v routes %v", n.want.MTU, n.want.Addresses, n.want.Routes)
	return converge.Guard{Fingerprint: fingerprint, Inbound: []uint16{sshport.Current(n.host)}, Undo: n.undo}
}

// undo returns the files and commands that would restore the current state. It is called before Apply, and changes nothing.
func (n *network) undo(context.Context) (converge.Undo, error) {
	s, err := n.readSituation()
	if err != nil {
		return converge.Undo{}, err
	}
	paths := []string{recordPath}
	if s.file != nil {
		paths = append(paths, s.file.Path)
	}
	if s.hasStaleFile() {
		paths = append(paths, s.before.File)
	}
	saved, err := conffile.SaveAll(n.host, paths...)
	return converge.Undo{Files: saved, Commands: s.change.undo(s.now)}, err
}
