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

// DeleteLeftovers implements driver.InstanceAPI. It deletes a machine's unattached disks, except those that are meant to outlive it.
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

// FindInstances returns the cluster's instances of a machine. Listings may be stale, so it gets each candidate by name. The candidates
// are the listed instances, and providerID ("ZONE/NAME") or, if that is unknown, the machine's instance name in every zone.
func (p connected) FindInstances(ctx context.Context, machineID, providerID string) (all []driver.Instance[*compute.Instance], err error) {
	var candidates []string
	if _, _, ok := splitID(providerID); ok {
		candidates = []string{providerID}
	} else {
		zones, err := p.zones(ctx)
		if err != nil {
			return nil, err
		}
		for _, zone := range zones {
			candidates = append(candidates, zone+"/"+instanceName(machineID))
		}
	}
	instances, err := p.listInstances(ctx, p.machineFilter(machineID))
	if err != nil {
		return nil, err
	}
	for _, i := range instances {
		if i.Labels[machineLabel] == machineID {
			candidates = append(candidates, baseName(i.Zone)+"/"+i.Name)
		}
	}
	seen := map[string]bool{}
	for _, id := range candidates {
		zone, name, _ := strings.Cut(id, "/")
		if seen[id] || !p.inRegion(zone) {
			continue
		}
		seen[id] = true
		i, err := p.getInstance(ctx, zone, name)
		if err != nil {
			return nil, err
		}
		if i != nil && p.owns(i, machineID) {
			all = append(all, driver.Instance[*compute.Instance]{ID: id, Raw: i})
		}
	}
	return all, nil
}

// DeleteInstance deletes an instance and waits for the operation, during which the guest has up to two minutes to shut down
// (Scheduling.skipGuestOsShutdown). The request ID is derived from the instance's unique ID, so a retry waits for the operation in
// progress. Because the API also replays a failed operation, a failure is retried once without a request ID.
func (p connected) DeleteInstance(ctx context.Context, i *compute.Instance, _ bool) error {
	zone, verb := baseName(i.Zone), "delete instance "+i.Name
	for _, id := range []string{requestID("delete", p.cluster, zone, i.Name, strconv.FormatUint(i.Id, 10)), ""} {
		call := p.api.Instances.Delete(p.project, zone, i.Name).Context(ctx)
		if id != "" {
			call = call.RequestId(id)
		}
		o, err := call.Do()
		if isNotFound(err, i.Name) {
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

// RestartInstance hard-resets an instance, without shutting the guest down.
func (p connected) RestartInstance(ctx context.Context, i *compute.Instance) error {
	zone, verb := baseName(i.Zone), "reset instance "+i.Name
	o, err := p.api.Instances.Reset(p.project, zone, i.Name).Context(ctx).Do()
	return p.awaitSuccess(ctx, verb, zone, o, err)
}

// StartInstance starts or resumes a stopped instance; the status TERMINATED means stopped, not deleted. It waits for the operation,
// because a lack of capacity in the zone is reported only there.
func (p connected) StartInstance(ctx context.Context, i *compute.Instance) error {
	zone := baseName(i.Zone)
	switch {
	case stateOf(i) != provider.Stopped:
		return nil
	case i.Status == "SUSPENDED":
		o, err := p.api.Instances.Resume(p.project, zone, i.Name).Context(ctx).Do()
		return p.awaitSuccess(ctx, "resume instance "+i.Name, zone, o, err)
	case i.Status == "TERMINATED", i.Status == "STOPPED":
		o, err := p.api.Instances.Start(p.project, zone, i.Name).Context(ctx).Do()
		return p.awaitSuccess(ctx, "start instance "+i.Name, zone, o, err)
	}
	return provider.Errorf(provider.Unknown, "gce: cannot start instance %s yet: it is still %s", i.Name, strings.ToLower(i.Status))
}

// ReadConsole reads the first serial port (instances.getSerialPortOutput: a negative start counts from the end).
func (p connected) ReadConsole(ctx context.Context, i *compute.Instance) (string, error) {
	var text strings.Builder
	start := int64(-provider.ConsoleLimit)
	// The guest may keep writing, so limit the number of reads. One or two are usually enough.
	for range 4 {
		out, err := p.api.Instances.GetSerialPortOutput(p.project, baseName(i.Zone), i.Name).Port(1).Start(start).Context(ctx).Do()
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
