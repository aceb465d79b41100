package cluster

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/object"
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
	// Code names the kind of difference for programs, and never changes. The upgrade notes have an entry for each code.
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
	// paused is true during a pause of the whole cluster.
	paused bool
	// runs are the workflow runs that have not ended.
	runs []*provisionrv1.WorkflowRun
	// users are read only if there are runs. usersHidden is true if the caller may not read them.
	users       []*provisionrv1.User
	usersHidden bool
}

// addDifference is the callback through which a check reports a difference for the object that it examines.
type addDifference func(code, change, remedy string)

// differences returns the ways in which the stored objects will behave differently after the upgrade, without duplicates.
//
// Each rule describes one change in a past or current release, and most apply only if the cluster's level predates that change.
// For example, 0.3.0 began to restart unresponsive machines instead of replacing them, so an AWS provider in a cluster below level030
// is told to allow ec2:RebootInstances. The texts are printed after the object's name, so "it" in them means that object.
func (s *storedState) differences() []difference {
	found := []difference{}
	addFor := func(name string) addDifference {
		return func(code, change, remedy string) {
			if d := (difference{name, code, change, remedy}); !slices.Contains(found, d) {
				found = append(found, d)
			}
		}
	}
	for _, o := range s.objects {
		add := addFor(object.ManifestName(o))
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
		case o.GetNetwork() != nil && s.level <= level040:
			s.checkNetwork(o.GetNetwork(), add)
		}
	}
	for _, run := range s.runs {
		s.checkRun(run, addFor("run/"+run.GetMetadata().GetName()))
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
	if p.GetPlugin().GetName() == "libvirt" && s.level <= level040 {
		add("start-plugin", "new pools start their stopped machines, which an older plugin cannot do", "install this version's plugin on the servers")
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

// checkNetwork reports a network on a server's own host that another can reach without a route. Of two networks that were created
// before 0.3.0, the one whose name sorts first reaches the other.
func (s *storedState) checkNetwork(n *provisionrv1.Network, add addDifference) {
	provider := s.provider(n.GetSpec().GetProvider())
	if provider == nil || !spec.OnHost(provider) || n.GetHostRoutes() {
		return
	}
	for _, o := range s.objects {
		sameProvider := o.GetNetwork().GetSpec().GetProvider() == n.GetSpec().GetProvider()
		if sameProvider && !o.GetNetwork().GetHostRoutes() && spec.Name(o) < n.GetMetadata().GetName() {
			add("unrouted", "`status` warns that network "+spec.Name(o)+" can reach it without a route",
				"after the upgrade, set blockUnrouted to keep them apart, or routedTo to connect them")
		}
	}
}

// provider returns the provider with the given name, or nil.
func (s *storedState) provider(name string) *provisionrv1.Provider {
	for _, o := range s.objects {
		if o.GetProvider() != nil && spec.Name(o) == name {
			return o.GetProvider()
		}
	}
	return nil
}
