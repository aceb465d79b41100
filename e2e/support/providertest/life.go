package providertest

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func (r *run) capabilities(t *testing.T, p provider.Provider) {
	if a, b := p.Capabilities(), p.Capabilities(); a != b || a.UserDataLimit < 8<<10 || a.SettleWindow < 0 || a.ListPage < 0 {
		t.Errorf("capabilities %+v, then %+v; want them equal, at least 8 KiB of user-data and no negative values", a, b)
	}
	if _, has := p.(provider.FirewallGroups); p.Capabilities().HostBound && p.Capabilities().Grouped != has {
		t.Errorf("firewall groups: %t, but Capabilities.Grouped says otherwise", has)
	}
}

// network checks that EnsureNetwork keeps the requested settings and is idempotent.
func (r *run) network(t *testing.T, p provider.Provider) {
	first, err := p.EnsureNetwork(t.Context(), proto.CloneOf(r.Network))
	if err != nil {
		t.Fatal(err)
	}
	wanted := r.Network.GetSpec().GetCidr()
	rangeChanged := wanted != "" && first.GetCidr() != wanted
	if rangeChanged || first.GetCidr() == "" {
		t.Errorf("the range %q became %q", wanted, first.GetCidr())
	}
	if first.GetManaged() != r.Network.GetSpec().GetManaged() {
		t.Errorf("managed became %t, want it unchanged", first.GetManaged())
	}
	completed := proto.CloneOf(r.Network)
	completed.Spec = first
	second, err := p.EnsureNetwork(t.Context(), completed)
	if err != nil || !proto.Equal(first, second) {
		t.Errorf("the second call gave %v, %v, the first %v", second, err, first)
	}
}

// absent checks that, for a machine that does not exist, Terminate succeeds and Console returns NotFound.
func (r *run) absent(t *testing.T, p provider.Provider) {
	id := "m-" + random(16)
	for range 2 {
		if err := p.Terminate(t.Context(), id, ""); err != nil {
			t.Errorf("Terminate of an absent machine: %v", err)
		}
	}
	_, err := p.Console(t.Context(), id, "")
	wantErrorKind(t, "Console of an absent machine", err, provider.NotFound)
}

// cancelled checks that calls with a cancelled context report an error.
func (r *run) cancelled(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := p.Launch(ctx, request)
	wantErrorKind(t, "Launch with a cancelled context", err, provider.Unknown)
	complete := true
	for _, err := range p.List(ctx) {
		if err != nil {
			complete = false
		}
	}
	if complete {
		t.Error("List with a cancelled context looks complete")
	}
	if err := p.Terminate(t.Context(), request.Request.GetMachineId(), ""); err != nil {
		t.Error(err)
	}
}

func (r *run) userDataLimit(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	const begin = "#cloud-config\n#"
	request.UserData = append([]byte(begin), bytes.Repeat([]byte("x"), p.Capabilities().UserDataLimit)...)
	_, err := p.Launch(t.Context(), request)
	wantErrorKind(t, "Launch with too much user-data", err, provider.Invalid)
	if len(r.list(t, p)) != 0 {
		t.Error("an invalid launch created resources, want none")
	}
	request.UserData = request.UserData[:p.Capabilities().UserDataLimit]
	r.launchAndTerminate(t, p, request)
}

// life follows a machine from launch to termination, repeating each call and restarting the provider.
func (r *run) life(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	if r.Public {
		request.Request.Placement = &provisionrv1.Placement{PublicAddress: true}
	}
	first := r.launch(t, p, request)
	r.awaitOnly(t, p, first)
	if again := r.launch(t, p, request); again.ProviderID != first.ProviderID {
		t.Errorf("a second launch made another machine: %v and %v", first, again)
	}
	restarted := r.New(t, r.cluster)
	if adopted := r.launch(t, restarted, request); adopted.ProviderID != first.ProviderID {
		t.Errorf("a restarted provider made another machine: %v and %v", first, adopted)
	}
	for range 3 {
		if all := r.list(t, restarted); len(all) != 1 || all[first.MachineID].ProviderID != first.ProviderID {
			t.Errorf("lists differ without a change: %v", all)
		}
	}
	if address := request.Request.GetAddress(); address != "" {
		if got := r.list(t, p)[first.MachineID].Address; got.IsValid() && got.String() != address {
			t.Errorf("the machine has address %s instead of %s", got, address)
		}
	} else {
		r.awaitList(t, p, "the machine has an address", func(all map[string]provider.Instance) bool {
			return all[first.MachineID].Address.IsValid()
		})
	}
	if request.Request.GetPlacement().GetPublicAddress() {
		r.awaitList(t, p, "the machine has a public address", func(all map[string]provider.Instance) bool {
			return all[first.MachineID].Public.Is4()
		})
	}
	if text, err := p.Console(t.Context(), first.MachineID, first.ProviderID); err != nil || len(text) > 64<<10 {
		t.Errorf("Console: %d bytes, %v; want at most 64 KiB and no error", len(text), err)
	}
	r.terminate(t, restarted, first)
	if err := p.Terminate(t.Context(), first.MachineID, first.ProviderID); err != nil {
		t.Errorf("a second Terminate: %v", err)
	}
}

// concurrent checks that concurrent launches of the same machine create only one instance.
func (r *run) concurrent(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	const calls = 4
	ids := make([]string, calls)
	var wait sync.WaitGroup
	for n := range calls {
		// Every other launch uses a new provider, as after a change of leader.
		by := p
		if n%2 == 1 {
			by = r.New(t, r.cluster)
		}
		wait.Go(func() {
			i, err := by.Launch(t.Context(), clone(request))
			if err != nil {
				t.Errorf("concurrent Launch: %v", err)
			}
			ids[n] = i.ProviderID
		})
	}
	wait.Wait()
	if len(slices.Compact(slices.Clone(ids))) != 1 {
		t.Errorf("concurrent launches made %v, want one instance", ids)
	}
	i := provider.Instance{MachineID: request.Request.GetMachineId(), ProviderID: ids[0]}
	r.awaitOnly(t, p, i)
	r.terminate(t, p, i)
}

// cutOff checks that retrying an interrupted launch results in exactly one machine.
func (r *run) cutOff(t *testing.T, p provider.Provider) {
	for _, after := range []time.Duration{time.Millisecond, 5 * time.Millisecond, 50 * time.Millisecond} {
		request := r.request(t, p)
		ctx, cancel := context.WithTimeout(t.Context(), after)
		_, err := p.Launch(ctx, clone(request))
		cancel()
		if err != nil {
			wantErrorKind(t, "a launch that was cut off", err, provider.Unknown)
		}
		second := r.launch(t, p, request)
		r.awaitOnly(t, p, second)
		r.terminate(t, p, second)
	}
}

// Safeguard: A provider lists and deletes only this cluster's instances.
func (r *run) isolation(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	mine := r.launch(t, p, request)
	r.awaitOnly(t, p, mine)
	other := r.New(t, r.cluster+"x")
	if all := r.list(t, other); len(all) != 0 {
		t.Errorf("another cluster sees %v", all)
	}
	for _, id := range []string{mine.ProviderID, ""} {
		if err := other.Terminate(t.Context(), mine.MachineID, id); err != nil {
			t.Errorf("Terminate by another cluster: %v, want success as for an absent machine", err)
		}
	}
	if _, err := other.Console(t.Context(), mine.MachineID, mine.ProviderID); err == nil {
		t.Error("another cluster reads the machine's console")
	}
	// Prune must not delete the machine either. It may or may not return an error.
	_ = other.Prune(t.Context(), mine.MachineID, "none")
	if again := r.launch(t, p, request); again.ProviderID != mine.ProviderID {
		t.Errorf("another cluster terminated the machine: %v became %v", mine, again)
	}
	r.awaitOnly(t, p, mine)
	r.terminate(t, p, mine)
}

// lateLaunch checks that a deposed leader's late launch does not recreate a terminated machine.
func (r *run) lateLaunch(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	r.launchAndTerminate(t, p, request)
	if i, err := p.Launch(t.Context(), clone(request)); err == nil && i.State != provider.Gone {
		t.Errorf("a launch after the machine's end made %v", i)
	}
	if all := r.list(t, p); len(all) != 0 {
		t.Errorf("a launch after the machine's end left %v", all)
	}
}

// pruneKeeps checks that Prune deletes nothing if the instance to keep does not exist.
// Safeguard: A machine's last instance is never deleted as a duplicate.
func (r *run) pruneKeeps(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	i := r.launch(t, p, request)
	r.awaitOnly(t, p, i)
	if err := p.Prune(t.Context(), i.MachineID, i.ProviderID); err != nil {
		t.Errorf("Prune without duplicates: %v", err)
	}
	// The contract does not specify whether this is an error.
	_ = p.Prune(t.Context(), i.MachineID, i.ProviderID+"0")
	if again := r.launch(t, p, request); again.ProviderID != i.ProviderID {
		t.Errorf("Prune deleted the last instance: %v became %v", i, again)
	}
	r.awaitOnly(t, p, i)
	r.terminate(t, p, i)
}

// sendsChoice checks that Launch sends the cloud exactly the image, type, placement and groups that Resolve has chosen.
func (r *run) sendsChoice(t *testing.T, p provider.Provider) {
	w := r.wish(t, p, 1)
	if groups, ok := p.(provider.FirewallGroups); ok {
		r.ensureFirewall(t, groups, r.firewall(t, p, pool))
		defer r.deleteGroup(t, groups, pool)
	}
	for n, choice := range r.resolve(t, p, w) {
		request := r.request(t, p)
		request.Request.Choice = choice
		i := r.launch(t, p, request)
		sent := r.Cloud.Sent(t, i.MachineID)
		for _, field := range []struct {
			name      string
			want, got any
			compare   bool
		}{
			{"image", choice.GetImage(), sent.GetImage(), true},
			{"type", choice.GetType(), sent.GetType(), true},
			{"zone", choice.GetZone(), sent.GetZone(), choice.GetZone() != ""},
			{"network", choice.GetNetwork(), sent.GetNetwork(), choice.GetNetwork() != "" && sent.GetNetwork() != ""},
			{"subnet", choice.GetSubnet(), sent.GetSubnet(), choice.GetSubnet() != ""},
			{"spot", choice.GetSpot(), sent.GetSpot(), true},
		} {
			if field.compare && field.want != field.got {
				t.Errorf("choice %d: the %s sent is %v, want %v", n, field.name, field.got, field.want)
			}
		}
		wanted, got := slices.Sorted(slices.Values(choice.GetGroups())), slices.Sorted(slices.Values(sent.GetGroups()))
		if !slices.Equal(wanted, got) {
			t.Errorf("choice %d: the groups sent are %v, want %v", n, got, wanted)
		}
		if _, hasFirewallGroups := p.(provider.FirewallGroups); hasFirewallGroups && len(wanted) == 0 {
			t.Errorf("choice %d has no groups, want the pool's firewall group", n)
		}
		r.awaitOnly(t, p, i)
		r.terminate(t, p, i)
	}
}

// withSpot returns a copy of w that asks for spot capacity.
func withSpot(w *provisionrv1.Wish, fallback bool) *provisionrv1.Wish {
	w = proto.CloneOf(w)
	w.Spot = &provisionrv1.Spot{Fallback: fallback}
	return w
}
