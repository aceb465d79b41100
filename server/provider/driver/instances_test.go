package driver

import (
	"context"
	"testing"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// fourInstances is a fake cloud with the instances e (being deleted), u (unconfirmed), a and b. It appends the ID of each instance that
// is deleted or restarted to touched.
type fourInstances struct {
	InstanceAPI[string]
	failure error
	touched string
}

func (f *fourInstances) FindInstances(context.Context, string, string) ([]Instance[string], error) {
	return []Instance[string]{
		{ID: "e", Raw: "e", Ending: true}, {ID: "u", Raw: "u", Unconfirmed: true}, {ID: "a", Raw: "a"}, {ID: "b", Raw: "b"},
	}, f.failure
}

func (f *fourInstances) DeleteInstance(ctx context.Context, id string, _ bool) error {
	return f.RestartInstance(ctx, id)
}

func (*fourInstances) DeleteLeftovers(context.Context, string) error { return nil }

func (f *fourInstances) RestartInstance(_ context.Context, id string) error {
	f.touched += id
	return nil
}

func TestWhichInstancesACallTouches(t *testing.T) {
	type calls = Instances[string]
	for name, c := range map[string]struct {
		call                     func(calls, context.Context, string, string) error
		machine, id, wantTouched string
		wantErr                  provider.ErrorKind
	}{
		"terminate":                              {calls.Terminate, "m", "a", "uab", ""},
		"prune":                                  {calls.Prune, "m", "b", "a", ""},
		"prune, keeping a deleted instance":      {calls.Prune, "m", "e", "", provider.Unknown},
		"prune, keeping an unconfirmed instance": {calls.Prune, "m", "u", "", provider.Unknown},
		"prune without a machine ID":             {calls.Prune, "", "a", "", provider.Invalid},
		"restart by provider ID":                 {calls.Restart, "m", "b", "b", ""},
		"restart without a provider ID":          {calls.Restart, "m", "", "a", ""},
		"restart a deleted instance":             {calls.Restart, "m", "e", "", provider.NotFound},
	} {
		cloud := &fourInstances{}
		err := c.call(NewInstances(Opened(cloud)), t.Context(), c.machine, c.id)
		if provider.KindOf(err) != c.wantErr || cloud.touched != c.wantTouched {
			t.Errorf("%s: got %q, %v, want %q, %q", name, cloud.touched, err, c.wantTouched, c.wantErr)
		}
	}
}

func TestTerminateReturnsUnknownIfSearchFails(t *testing.T) {
	cloud := &fourInstances{failure: provider.Errorf(provider.NotFound, "404 from a proxy")}
	if err := NewInstances(Opened(cloud)).Terminate(t.Context(), "m", ""); provider.KindOf(err) != provider.Unknown || cloud.touched != "" {
		t.Errorf("got %q, %v, want an unknown outcome", cloud.touched, err)
	}
}

func TestForgetAppliesToSearchInProgress(t *testing.T) {
	var s Sweep
	left, err := s.Leftovers(func() ([]provider.Instance, time.Duration, error) {
		s.Forget("deleted")
		return []provider.Instance{{MachineID: "deleted"}, {MachineID: "other"}}, time.Hour, nil
	})
	if err != nil || len(left) != 1 || left[0].MachineID != "other" {
		t.Errorf("got %v, %v, want only the machine that was not forgotten", left, err)
	}
}
