package gce

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/api/compute/v1"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

func (p connected) DeleteLeftovers(ctx context.Context, machineID string) error {
	left, err := p.unusedDisks(ctx, p.machineFilter(machineID))
	if err != nil {
		return err
	}
	for _, d := range left {
		if d.Labels[machineLabel] != machineID {
			continue
		}
		if err := p.DeleteDisk(ctx, p.diskOf(d)); err != nil {
			return err
		}
	}
	p.leftovers.Forget(machineID)
	return nil
}

// FindInstances also looks up names, because lists may lag: the provider id if it is known, otherwise the instance's name in every zone.
func (p connected) FindInstances(ctx context.Context, machineID, providerID string) (all []driver.Instance[*compute.Instance], err error) {
	var names []string
	if _, _, ok := splitID(providerID); ok {
		names = []string{providerID}
	} else {
		zones, err := p.zones(ctx)
		if err != nil {
			return nil, err
		}
		for _, zone := range zones {
			names = append(names, zone+"/"+instanceName(machineID))
		}
	}
	instances, err := p.instances(ctx, p.machineFilter(machineID))
	if err != nil {
		return nil, err
	}
	for _, i := range instances {
		if i.Labels[machineLabel] == machineID {
			names = append(names, base(i.Zone)+"/"+i.Name)
		}
	}
	seen := map[string]bool{}
	for _, id := range names {
		zone, name, _ := strings.Cut(id, "/")
		if seen[id] || !p.inRegion(zone) {
			continue
		}
		seen[id] = true
		i, err := p.find(ctx, zone, name)
		if err != nil {
			return nil, err
		}
		if i != nil && p.owns(i, machineID) {
			all = append(all, driver.Instance[*compute.Instance]{ID: id, Raw: i})
		}
	}
	return all, nil
}

// DeleteInstance waits for the operation, in which the guest has up to two minutes to shut down (Scheduling.skipGuestOsShutdown). The
// request id derives from the instance's unique id, so a retry waits for the operation in progress. The API also replays failures, so
// after one it tries again without a request id.
func (p connected) DeleteInstance(ctx context.Context, i *compute.Instance, _ bool) error {
	zone, verb := base(i.Zone), "delete instance "+i.Name
	for _, id := range []string{requestID("delete", p.cluster, zone, i.Name, strconv.FormatUint(i.Id, 10)), ""} {
		call := p.api.Instances.Delete(p.project, zone, i.Name).Context(ctx)
		if id != "" {
			call = call.RequestId(id)
		}
		o, err := call.Do()
		if absent(err, i.Name) {
			return nil
		}
		if err != nil {
			return inconclusive(p.classify(verb, err))
		}
		if o, err = p.awaitOperation(ctx, verb, zone, o); err != nil {
			return err
		}
		if err = operationError(verb, o); err == nil || o.HttpErrorStatusCode == http.StatusNotFound {
			return nil
		}
		if id == "" {
			return inconclusive(err)
		}
	}
	return nil
}

// RestartInstance does not shut the guest down.
func (p connected) RestartInstance(ctx context.Context, i *compute.Instance) error {
	zone, verb := base(i.Zone), "reset instance "+i.Name
	o, err := p.api.Instances.Reset(p.project, zone, i.Name).Context(ctx).Do()
	return p.finish(ctx, verb, zone, o, err)
}

// StartInstance waits for the operation, because only that tells whether the zone has room. TERMINATED is Google's word for stopped.
func (p connected) StartInstance(ctx context.Context, i *compute.Instance) error {
	zone := base(i.Zone)
	switch {
	case stateOf(i) != provider.Stopped:
		return nil
	case i.Status == "SUSPENDED":
		o, err := p.api.Instances.Resume(p.project, zone, i.Name).Context(ctx).Do()
		return p.finish(ctx, "resume instance "+i.Name, zone, o, err)
	case i.Status == "TERMINATED", i.Status == "STOPPED":
		o, err := p.api.Instances.Start(p.project, zone, i.Name).Context(ctx).Do()
		return p.finish(ctx, "start instance "+i.Name, zone, o, err)
	}
	return provider.Errorf(provider.Unknown, "gce: cannot start instance %s yet: it is still %s", i.Name, strings.ToLower(i.Status))
}

// ReadConsole reads the first serial port (instances.getSerialPortOutput: a negative start counts from the end).
func (p connected) ReadConsole(ctx context.Context, i *compute.Instance) (string, error) {
	var text strings.Builder
	start := int64(-provider.ConsoleLimit)
	// More may be written while it is read; a page or two is enough.
	for range 4 {
		out, err := p.api.Instances.GetSerialPortOutput(p.project, base(i.Zone), i.Name).Port(1).Start(start).Context(ctx).Do()
		if err != nil {
			return "", p.classify("read the console of "+i.Name, err)
		}
		text.WriteString(out.Contents)
		if out.Contents == "" || out.Next <= out.Start || len(out.Contents) < provider.ConsoleLimit/2 {
			break
		}
		start = out.Next
	}
	return text.String(), nil
}
