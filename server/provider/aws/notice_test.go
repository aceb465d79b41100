package aws

import (
	"testing"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestSpotNotice checks that List reports an upcoming spot interruption as a notice on the instance.
func TestSpotNotice(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	made, err := p.Launch(t.Context(), requestFor(t, p, machine, &provisionrv1.Wish{Spot: &provisionrv1.Spot{}}))
	if err != nil {
		t.Fatal(err)
	}
	if got := listByMachine(t, p)[machine]; got.Notice != nil {
		t.Errorf("notice before the interruption = %v, want none", got.Notice)
	}
	at := time.Now().Add(2 * time.Minute)
	if err := c.InterruptSpot(made.ProviderID, at); err != nil {
		t.Fatal(err)
	}
	got := listByMachine(t, p)[machine].Notice
	if got.GetKind() != "spot" || got.GetAt().AsTime().Sub(at).Abs() > 2*time.Second {
		t.Errorf("the notice is %v, want spot at %s", got, at)
	}
	// The notice remains when a later lookup fails.
	c.Inject(func(call ec2test.Call) ec2test.Fault {
		if call.Action == "DescribeSpotInstanceRequests" {
			return ec2test.Fault{Before: ec2test.Internal()}
		}
		return ec2test.Fault{}
	})
	if again := listByMachine(t, p)[machine].Notice; again.GetKind() != "spot" {
		t.Errorf("after an error the notice is %v, want spot", again)
	}
}

// TestMaintenanceNotice checks that List reports a scheduled retirement, caches the events, and does not query spot requests when there
// are no spot instances.
func TestMaintenanceNotice(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{})
	p := c.provider(t, "c1", nil)
	made, err := p.Launch(t.Context(), requestFor(t, p, machine, &provisionrv1.Wish{}))
	if err != nil {
		t.Fatal(err)
	}
	at := time.Now().Add(24 * time.Hour)
	listByMachine(t, c.provider(t, "c1", nil)) // lets the instance reach running, because EC2 lists events only for running instances
	if err := c.ScheduleMaintenance(made.ProviderID, "instance-retirement", at); err != nil {
		t.Fatal(err)
	}
	before := c.Calls()
	for range 3 {
		got := listByMachine(t, p)[machine].Notice
		if got.GetKind() != "maintenance" || got.GetAt().AsTime().Sub(at).Abs() > 2*time.Second {
			t.Errorf("the notice is %v, want maintenance at %s", got, at)
		}
	}
	after := c.Calls()
	if n := after["DescribeInstanceStatus"] - before["DescribeInstanceStatus"]; n != 1 || after["DescribeSpotInstanceRequests"] > 0 {
		t.Errorf("three lists queried events %d times and spot requests %d times, want 1 and 0", n, after["DescribeSpotInstanceRequests"])
	}
}

func TestMostUrgentEvent(t *testing.T) {
	now := time.Now()
	event := func(code types.EventCode, text string, after time.Duration) types.InstanceStatusEvent {
		return types.InstanceStatusEvent{Code: code, Description: awssdk.String(text), NotBefore: awssdk.Time(now.Add(after))}
	}
	past := event(types.EventCodeInstanceStop, "[Canceled] stop", time.Minute)
	reboot := event(types.EventCodeSystemReboot, "host", 2*time.Hour)
	for want, events := range map[string][]types.InstanceStatusEvent{
		"reboot system-reboot: host":               {past, reboot},
		"reboot instance-reboot: guest":            {event(types.EventCodeInstanceReboot, "guest", time.Hour), reboot},
		"reboot system-maintenance: power":         {reboot, event(types.EventCodeSystemMaintenance, "power", time.Hour)},
		"maintenance instance-stop: stops":         {event(types.EventCodeInstanceStop, "stops", 3*time.Hour), reboot},
		"maintenance instance-retirement: retires": {reboot, event(types.EventCodeInstanceRetirement, "retires", 3*time.Hour)},
	} {
		if got := mostUrgentEvent(events); got.GetKind()+" "+got.GetMessage() != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
	if got := mostUrgentEvent(nil); got != nil {
		t.Errorf("without events, got %v, want nil", got)
	}
}
