package cluster

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
	"github.com/provisionr/provisionr/internal/machine/pkgconf"
	"github.com/provisionr/provisionr/internal/manifest/meaning"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The feature levels of the releases 0.2.0, 0.3.0 and 0.4.0. A cluster's feature level shows which release it is being upgraded from.
const (
	level020 = 5
	level030 = 6
	level040 = 7
)

// A difference is one way in which a stored object will behave differently after an upgrade to this version.
type difference struct {
	Object string `json:"object"`
	// Code names the kind of difference for programs, and never changes.
	Code   string `json:"code"`
	Change string `json:"change"`
	Remedy string `json:"remedy"`
}

// storedState is the state of a cluster before an upgrade, as `cluster upgrade-check` reads it. level is the cluster's feature level.
type storedState struct {
	level    uint32
	objects  []*provisionrv1.Object
	machines []*provisionrv1.Machine
	events   []*provisionrv1.Event
}

// addDifference is the callback through which a check reports a difference for the object that it examines.
type addDifference func(code, change, remedy string)

// differences returns the ways in which the stored objects will behave differently after the upgrade, without duplicates.
//
// Each rule below describes one change in a past or current release, and most apply only if the cluster's level predates that change.
// For example, 0.3.0 began to restart unresponsive machines instead of replacing them, so an AWS provider in a cluster below level030
// is told to allow ec2:RebootInstances. The texts are printed after the object's name, so "it" in them means that object.
func (s *storedState) differences() []difference {
	found := []difference{}
	for _, o := range s.objects {
		add := func(code, change, remedy string) {
			if d := (difference{object.ManifestName(o), code, change, remedy}); !slices.Contains(found, d) {
				found = append(found, d)
			}
		}
		problems, _ := errors.AsType[spec.Problems](spec.ValidateAll([]*provisionrv1.Object{o}, spec.Options{}))
		for _, p := range problems {
			add("refused", "it stays, but cannot be applied again: "+p.Path+": "+p.Message, cmp.Or(p.Hint, "correct its manifest"))
		}
		switch {
		case o.GetPool() != nil:
			s.checkPool(o.GetPool(), add)
		case o.GetWorkflow() != nil:
			s.checkWorkflow(o.GetWorkflow(), add)
		case o.GetProvider() != nil:
			s.checkProvider(o.GetProvider().GetSpec(), add)
		case o.GetZone() != nil && s.level < level020:
			checkZone(o.GetZone().GetSpec(), add)
		}
	}
	return found
}

// startPermissions returns the permissions that a provider needs only to start stopped machines, or "".
func startPermissions(p *provisionrv1.ProviderSpec) string {
	switch {
	case p.GetAws() != nil:
		return "ec2:StartInstances"
	case p.GetGce() != nil:
		return "compute.instances.start and compute.instances.resume"
	case p.GetAzure() != nil:
		return "Microsoft.Compute/virtualMachines/start/action"
	}
	return ""
}

func (s *storedState) checkProvider(p *provisionrv1.ProviderSpec, add addDifference) {
	if needed := startPermissions(p); needed != "" && s.level <= level040 {
		add("start-permission", "new pools start their stopped machines, and `provider check` fails if that is not allowed", "allow "+needed)
	}
	if p.GetGce() != nil && s.level <= level040 {
		add("project-ssh-keys", "new machines, also replacements, block the project's SSH keys, which still give root on the existing ones",
			"if people log in with them, list those people in the pools' users, or set gce.allowProjectSshKeys after the upgrade; "+
				"`provisionr provider check` then names the machines that differ, and the command that changes them")
	}
	if s.level >= level030 {
		return
	}
	const restarts = "a silent machine that runs is restarted instead of replaced, and only reported if that is not allowed"
	switch {
	case p.GetAws() != nil:
		add("permissions", restarts, "allow ec2:RebootInstances and ec2:DescribeRouteTables, and give the servers a route to STS")
		add("subnets", "subnets are chosen by their routes; those in Local Zones, Wavelength Zones and Outposts only if named",
			"if a kept disk is in such a zone, list its pool's zones in placement.zones")
	case p.GetGce() != nil:
		add("permissions", restarts, "allow compute.instances.reset, compute.routers.list and compute.routes.list")
	case p.GetQemu() != nil:
		add("kernel", "new machines boot the kernel that they have installed", "install grub-pc-bin on the provider's host")
	}
}

func checkZone(z *provisionrv1.ZoneSpec, add addDifference) {
	for _, r := range z.GetRecords() {
		if strings.HasSuffix("."+r.GetName(), "."+z.GetDomain()) {
			add("record-name", "the record "+r.GetName()+" gets that name, instead of one with the domain twice", "have clients use that name")
		}
	}
}

func (s *storedState) checkPool(pool *provisionrv1.Pool, add addDifference) {
	p := pool.GetSpec()
	// Agents can be older than the servers. Agents before 0.3.0 do not report a feature level.
	oldAgents := s.level < level030 || slices.ContainsFunc(s.machines, func(m *provisionrv1.Machine) bool {
		agent := m.GetStatus().GetAgent()
		return m.GetSpec().GetPool() == pool.GetMetadata().GetName() && agent.GetVersion() != "" && agent.GetLevel() == 0
	})
	if oldAgents {
		checkForOldAgents(p, add)
	}
	for _, o := range s.objects {
		if o.GetProvider() != nil && slices.Contains(spec.Providers(p), spec.Name(o)) {
			s.checkPoolAtProvider(p, o.GetProvider(), add)
			checkWhenStopped(pool, o.GetProvider(), add)
		}
	}
	if s.level <= level040 && len(p.GetEndpoints()) > 0 {
		add("endpoints-proven", "`verify` fails if a port in its endpoints listens only on localhost or IPv6, and a change that closes one halts",
			"no machine leaves service; after the upgrade, run `provisionr verify "+pool.GetMetadata().GetName()+"`")
	}
	if s.level <= level040 && spec.BackedUp(p) {
		checkBackups(p, add)
	}
	for _, u := range p.GetUsers() {
		if s.level < level020 && strings.Contains(strings.Join(u.GetSudo(), ""), "*") {
			add("sudo-wildcard", "a * in the sudo commands of "+u.GetName()+" matches anything but spaces and slashes, instead of only itself",
				"write the arguments out if that allows too much")
		}
	}
}

func checkBackups(p *provisionrv1.PoolSpec, add addDifference) {
	runsInDrill := func(c *provisionrv1.Command) bool { return len(c.GetAfter()) == 0 && c.GetOncePer() != "pool" }
	// A drill is a test restore on a machine that is cut off from the network. If the repository is a mounted directory, the machine
	// stays online until it has fetched the snapshot, so the pool is not affected.
	repository := p.GetBackups().GetRepository()
	mounted := strings.HasPrefix(repository, "/") && repository != spec.LocalRepository
	if !mounted && slices.ContainsFunc(p.GetCommands(), runsInDrill) {
		add("drill-offline", "its commands have no network in a drill of its backups",
			"if they download software, set backups.drill.onlineSetup after the upgrade")
	}
	if p.GetTtl() != nil {
		add("ttl-last-backup", "its machines are backed up when its ttl ends, and stay if that fails and the data exists nowhere else",
			"check that its backups work; `provisionr delete machine` removes a machine without a last backup")
	}
}

// checkWhenStopped reports a pool that keeps the old default of replacing stopped machines because an earlier release created it. New
// pools start their stopped machines instead.
func checkWhenStopped(pool *provisionrv1.Pool, provider *provisionrv1.Provider, add addDifference) {
	safety := pool.GetSpec().GetSafety()
	// A static provider's machines are existing hosts, which are not replaced.
	repairs := !safety.GetRepairDisabled() && provider.GetSpec().GetStatic() == nil
	if repairs && !pool.GetStartsByDefault() && safety.GetWhenStopped() == "" {
		add("stopped-replaced", "its stopped machines are still replaced, unlike those of new pools, but not during a pause or a wide outage",
			"after the upgrade, set safety.whenStopped to start to keep them with their data, or to replace")
	}
}

func checkForOldAgents(p *provisionrv1.PoolSpec, add addDifference) {
	for _, pkg := range p.GetPackages() {
		if strings.HasPrefix(pkg.GetName(), "postgresql") && cmp.Or(p.GetLocale(), "C.UTF-8") != "C.UTF-8" {
			add("locale", "a new machine's PostgreSQL cluster gets the pool's locale, and sorts text unlike the existing ones",
				"set locale: C.UTF-8 before you add a replica")
		}
	}
	if len(p.GetNetworking().GetRoutes()) > 0 {
		add("routes", "with DHCP and systemd-networkd, the new agent rewrites a drop-in that could cost a machine its network at a reboot",
			"upgrade its agents before the next reboot")
	}
}

// checkPoolAtProvider reports the differences that depend on both a pool and one of its providers.
func (s *storedState) checkPoolAtProvider(p *provisionrv1.PoolSpec, provider *provisionrv1.Provider, add addDifference) {
	providerSpec := provider.GetSpec()
	// By default, only providers that run on a server's own host bake images. The pool's setting, or else the provider's, overrides
	// that.
	bakes := spec.OnHost(provider)
	if choice := cmp.Or(p.Bake, providerSpec.Bake); choice != nil {
		bakes = *choice
	}
	configuresPackageManager := slices.ContainsFunc(p.GetFiles(), func(f *provisionrv1.File) bool { return pkgconf.Path(f.GetPath(), nil) })
	if s.level == level030 && bakes && configuresPackageManager {
		add("baked-again", "its image is baked again with the package manager's settings, or not at all if they are secret or templates",
			"nothing to do: no existing machine changes")
	}
	if s.level == level030 && providerSpec.GetQemu() != nil && keptDiskFollowsUnkept(p.GetHardware().GetDisks()) {
		add("disk-order", "existing machines may have the file system of a kept disk on one without keep, and lose it when they are replaced",
			"compare `lsblk -o SERIAL,MOUNTPOINT` on them with filesystems, and copy such data first")
	}
	if s.level >= level030 {
		return
	}
	if bakes && len(p.GetPackages())+len(p.GetDownloads()) > 0 {
		add("baked", "one more machine runs for some minutes to bake its image; no existing machine changes",
			"nothing to do, or set bake: false after the upgrade")
	}
	if spec.Cloud(provider) && len(p.GetFirewall().GetEgress()) > 0 && p.GetPlacement().GetIdentity() != "" {
		add("metadata", "firewall.egress no longer keeps the machines' users from the credentials of placement.identity",
			"give that identity only what every user may have")
	}
	if providerSpec.GetGce() != nil && p.GetPlacement().GetIpv6() {
		add("public-ipv6", "new machines in a subnetwork with external IPv6 get a public address", "check the sources in its firewall rules")
	}
	keepsDisks := slices.ContainsFunc(p.GetHardware().GetDisks(), (*provisionrv1.Disk).GetKeep)
	for _, f := range p.GetFilesystems() {
		if providerSpec.GetQemu() != nil && keepsDisks && strings.HasPrefix(f.GetDevice(), "/dev/nvme") {
			add("disk-device", "new machines get their kept disks by virtio, so "+f.GetDevice()+" may be missing", "write disk: N for "+f.GetPath())
		}
		if f.GetDisk() > 0 && providerSpec.GetOpenstack() != nil {
			add("disk-number", "on new machines, disk: N no longer counts the flavor's ephemeral and swap disks",
				"before the next replacement, check the number of "+f.GetPath()+", or name its device")
		}
	}
}

// keptDiskFollowsUnkept reports whether a disk with `keep` is listed after a disk without it.
func keptDiskFollowsUnkept(disks []*provisionrv1.Disk) bool {
	other := slices.IndexFunc(disks, func(d *provisionrv1.Disk) bool { return !d.GetKeep() })
	return other >= 0 && slices.ContainsFunc(disks[other:], (*provisionrv1.Disk).GetKeep)
}

func (s *storedState) checkWorkflow(w *provisionrv1.Workflow, add addDifference) {
	if s.level == level030 {
		s.checkMeaning(w, add)
	}
	if err := meaning.Old.CheckDefaults(w.GetSpec()); err != nil && s.level < level030 {
		add("adds-fields", "a run with its defaults stops before the first step: "+err.Error(), "make that edit after the upgrade")
	}
	for _, step := range w.GetSpec().GetSteps() {
		if s.level < level040 && step.GetOnFailure() != "continue" && s.matchesNoPool(step.GetMachines()) {
			add("no-pool", "step "+step.GetName()+" matches no pool, and fails instead of succeeding without work",
				"correct its role and labels, or give it onFailure: continue")
		}
	}
}

var readsOutput = regexp.MustCompile(`\{\{[^}]*\boutput `)

// checkMeaning reports a workflow that releases 0.2.0 and 0.3.0 interpret differently, and that may have been written for 0.2.0. After
// the upgrade, such a workflow gets the semantics of 0.2.0 again or, if its origin is unknown, stops where the two differ.
func (s *storedState) checkMeaning(w *provisionrv1.Workflow, add addDifference) {
	var all []*provisionrv1.Workflow
	for _, o := range s.objects {
		if o.GetWorkflow() != nil {
			all = append(all, o.GetWorkflow())
		}
	}
	release := meaning.Of(w, s.level, slices.Values(all), slices.Values(s.events))
	differences := meaning.Differences(w.GetSpec())
	onMachines := func(step *provisionrv1.WorkflowStep) bool { return step.GetMachines() != nil }
	runsCommands := slices.ContainsFunc(w.GetSpec().GetSteps(), onMachines)
	if release == meaning.Old && runsCommands && readsOutput.MatchString(w.GetSpec().String()) {
		differences = append(differences, "the output of a command includes its standard error")
	}
	for _, d := range differences {
		switch release {
		case meaning.Old:
			add("meaning-restored", "it was stored under 0.2.0 and gets that meaning back: "+d,
				"to keep the meaning of 0.3.0 instead, set spec.writtenFor after the upgrade")
		case meaning.Unknown:
			add("meaning-unknown", "it may be written for 0.2.0 or 0.3.0, so a run stops where they differ: "+d,
				"set spec.writtenFor after the upgrade")
		}
	}
}

// matchesNoPool reports whether a step selects machines by a role or labels that no pool has. A templated value is assumed to match.
func (s *storedState) matchesNoPool(work *provisionrv1.MachineWork) bool {
	if work.GetRole() == "" && len(work.GetLabels()) == 0 {
		return false
	}
	matchesAnything := func(text string) bool { return text == "" || strings.Contains(text, "{{") }
	return !slices.ContainsFunc(s.objects, func(o *provisionrv1.Object) bool {
		for key, value := range work.GetLabels() {
			if !matchesAnything(value) && o.GetPool().GetMetadata().GetLabels()[key] != value {
				return false
			}
		}
		named := matchesAnything(work.GetPool()) || work.GetPool() == spec.Name(o)
		hasRole := matchesAnything(work.GetRole()) || slices.Contains(o.GetPool().GetSpec().GetRoles(), work.GetRole())
		return o.GetPool() != nil && named && hasRole
	})
}
