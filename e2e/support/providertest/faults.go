package providertest

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// maxCalls is the most requests to the cloud's API that one call of the provider may make.
const maxCalls = 100

// lostLaunch tests a launch that takes effect but whose response is lost.
func (r *run) lostLaunch(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	r.Cloud.LoseResponse(t, LaunchOp)
	_, err := p.Launch(t.Context(), clone(request))
	wantErrorKind(t, "a launch without a response", err, provider.Unknown)
	i := r.launch(t, r.New(t, r.cluster), request)
	r.awaitOnly(t, p, i)
	r.terminate(t, p, i)

	// If the launch is abandoned instead, Terminate must find the instance without its provider id.
	request = r.request(t, p)
	r.Cloud.LoseResponse(t, LaunchOp)
	_, err = p.Launch(t.Context(), clone(request))
	wantErrorKind(t, "a launch without a response", err, provider.Unknown)
	r.awaitList(t, p, "the machine exists although the response was lost", func(all map[string]provider.Instance) bool { return len(all) == 1 })
	r.terminate(t, p, provider.Instance{MachineID: request.Request.GetMachineId()})
}

func (r *run) lostTerminate(t *testing.T, p provider.Provider) {
	i := r.launch(t, p, r.request(t, p))
	r.awaitOnly(t, p, i)
	r.Cloud.LoseResponse(t, TerminateOp)
	wantErrorKind(t, "a termination without a response", p.Terminate(t.Context(), i.MachineID, i.ProviderID), provider.Unknown)
	r.terminate(t, r.New(t, r.cluster), i)
}

// cancelAtEachCall cancels a launch at each of its API calls in turn.
func (r *run) cancelAtEachCall(t *testing.T, p provider.Provider) {
	for n := range int64(maxCalls) {
		request := r.request(t, p)
		ctx, cancel := context.WithCancel(t.Context())
		var calls atomic.Int64
		stop := r.Cloud.Watch(t, func() {
			if calls.Add(1) > n {
				cancel()
			}
		})
		_, err := p.Launch(ctx, clone(request))
		stop()
		finishedUncancelled := ctx.Err() == nil
		cancel()
		if err != nil {
			wantErrorKind(t, "a cancelled launch", err, provider.Unknown)
		}
		i := r.launch(t, r.New(t, r.cluster), request)
		r.awaitOnly(t, p, i)
		r.terminate(t, p, i)
		switch {
		case finishedUncancelled && n == 0:
			t.Fatal("a launch made no call")
		case finishedUncancelled:
			return
		}
	}
	t.Errorf("a launch makes more than %d calls", maxCalls)
}

// failAtEachCall fails each API call of a launch and of a termination in turn.
func (r *run) failAtEachCall(t *testing.T, p provider.Provider) {
	launched := false
	for n := 0; n < maxCalls && !launched; n++ {
		request := r.request(t, p)
		r.Cloud.Fail(t, n, 1)
		_, err := p.Launch(t.Context(), clone(request))
		r.Cloud.Fail(t, 0, 0)
		if launched = err == nil; !launched {
			wantErrorKind(t, "a launch with a server error", err, provider.Unknown)
		}
		i := r.launch(t, r.New(t, r.cluster), request)
		r.awaitOnly(t, p, i)
		r.terminate(t, p, i)
	}
	terminated := false
	for n := 0; n < maxCalls && !terminated; n++ {
		i := r.launch(t, p, r.request(t, p))
		r.awaitOnly(t, p, i)
		r.Cloud.Fail(t, n, 1)
		err := p.Terminate(t.Context(), i.MachineID, i.ProviderID)
		r.Cloud.Fail(t, 0, 0)
		if terminated = err == nil; !terminated {
			wantErrorKind(t, "a termination with a server error", err, provider.Unknown)
		}
		r.terminate(t, r.New(t, r.cluster), i)
	}
	if !launched || !terminated {
		t.Errorf("a launch or a termination makes more than %d calls", maxCalls)
	}
}

// partialBatch launches five machines at once where there is room for three.
func (r *run) partialBatch(t *testing.T, p provider.Provider) {
	const machines, room = 5, 3
	var requests [machines]provider.LaunchRequest
	for n := range requests {
		requests[n] = r.request(t, p)
	}
	r.Cloud.Capacity(t, room)
	var made [machines]provider.Instance
	var errs [machines]error
	var wait sync.WaitGroup
	for n, request := range requests {
		wait.Go(func() { made[n], errs[n] = p.Launch(t.Context(), clone(request)) })
	}
	wait.Wait()
	var launched []provider.Instance
	var refused []provider.LaunchRequest
	for n, err := range errs {
		if err == nil {
			launched = append(launched, made[n])
		} else {
			refused = append(refused, requests[n])
			wantErrorKind(t, "a launch without capacity", err, provider.NoCapacity)
		}
	}
	if len(launched) != room {
		t.Errorf("%d machines where there is room for %d", len(launched), room)
	}
	r.awaitList(t, p, "only those that were not refused are there", func(all map[string]provider.Instance) bool {
		r.dropReserved(all, refused...)
		return len(all) == len(launched) && !slices.ContainsFunc(launched, func(i provider.Instance) bool {
			return all[i.MachineID].ProviderID != i.ProviderID
		})
	})
	// Refused machines retry with a new attempt once there is capacity.
	r.Cloud.Capacity(t, machines)
	for _, request := range refused {
		request.Request.Attempt++
		launched = append(launched, r.launch(t, p, request))
	}
	r.awaitOnly(t, p, launched...)
	for _, i := range launched {
		r.terminate(t, p, i)
	}
}

// quotaTyped checks that a launch beyond the quota fails with the error kind QuotaExceeded, and succeeds once the quota is raised.
func (r *run) quotaTyped(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	r.Cloud.Quota(t, 0)
	_, err := p.Launch(t.Context(), clone(request))
	wantErrorKind(t, "a launch beyond the quota", err, provider.QuotaExceeded)
	all := r.list(t, p)
	if r.dropReserved(all, request); len(all) != 0 {
		t.Errorf("a refused launch left %v", all)
	}
	if r.Reserved > 0 {
		r.checkAbandonedLaunch(t, p, request)
	}
	r.Cloud.Quota(t, 5)
	request.Request.Attempt++
	i := r.launch(t, p, request)
	r.awaitOnly(t, p, i)
	r.terminate(t, p, i)
}

// dropReserved removes the leftovers of rejected launches from a list, if Config.Reserved allows the cloud to keep them for a while.
func (r *run) dropReserved(all map[string]provider.Instance, refused ...provider.LaunchRequest) {
	for _, request := range refused {
		if id := request.Request.GetMachineId(); r.Reserved > 0 && all[id].State == provider.Stopped {
			delete(all, id)
		}
	}
}

// checkAbandonedLaunch terminates a machine whose launch was just rejected. A restarted provider, which knows nothing of the launch,
// must list the resources that the cloud still reserves, and must not report them deleted too early. It then gives the request a new
// machine ID, whose launch is rejected too.
func (r *run) checkAbandonedLaunch(t *testing.T, p provider.Provider, request provider.LaunchRequest) {
	next, id := r.New(t, r.cluster), request.Request.GetMachineId()
	r.awaitList(t, next, "what is reserved is listed", func(all map[string]provider.Instance) bool { return all[id].State == provider.Stopped })
	wantErrorKind(t, "Terminate of what is reserved", next.Terminate(t.Context(), id, ""), provider.Held)
	r.terminate(t, next, provider.Instance{MachineID: id})
	request.Request.MachineId = "m-" + random(16)
	r.removeAtEnd(t, p, request.Request.GetMachineId())
	_, err := p.Launch(t.Context(), clone(request))
	wantErrorKind(t, "a launch beyond the quota", err, provider.QuotaExceeded)
}

// quietPeriod is how long the suite waits for calls that must not come.
const quietPeriod = 150 * time.Millisecond

// throttling checks that a rate-limit error pauses all callers for the requested time.
func (r *run) throttling(t *testing.T, p provider.Provider) {
	request := r.request(t, p)
	r.Cloud.Throttle(t, 1, 2*quietPeriod)
	began := time.Now()
	_, err := p.Launch(t.Context(), clone(request))
	before := r.Cloud.Calls()
	if !wantErrorKind(t, "a launch that is throttled", err, provider.RateLimited) {
		return
	}
	after := provider.AfterOf(err)
	if after <= 0 || after > time.Minute {
		t.Errorf("a throttled call asks to wait %s, want more than 0 and at most a minute", after)
	}
	var wait sync.WaitGroup
	for range 4 {
		wait.Go(func() {
			for _, err := range p.List(t.Context()) {
				if err != nil {
					t.Errorf("List after a throttled call: %v", err)
				}
			}
		})
	}
	select {
	case <-time.After(min(after*3/4, quietPeriod)):
	case <-t.Context().Done():
	}
	// On a busy host this goroutine may wake only after the pause is over.
	if calls := r.Cloud.Calls() - before; calls > 0 && time.Since(began) < after {
		t.Errorf("%d calls reached the cloud during the backoff, want none", calls)
	}
	wait.Wait()
	i := r.launch(t, p, request)
	r.awaitOnly(t, p, i)
	r.terminate(t, p, i)
}

// noCallUnlimited checks that every request to the cloud passes through the provider's rate limiter.
func (r *run) noCallUnlimited(t *testing.T, p provider.Provider) {
	for _, call := range []struct {
		name string
		f    func()
	}{
		{"EnsureNetwork", func() { r.networkOf(t, p) }},
		{"EnsureFirewall", func() {
			if groups, ok := p.(provider.FirewallGroups); ok {
				r.ensureFirewall(t, groups, r.firewall(t, p, pool, fromRange("tcp", 22, "0.0.0.0/0")))
			}
		}},
		{"Resolve", func() { r.resolve(t, p, r.wish(t, p, 1)) }},
		{"Launch, Console, Prune, Terminate", func() {
			i := r.launch(t, p, r.request(t, p))
			r.awaitOnly(t, p, i)
			if _, err := p.Console(t.Context(), i.MachineID, i.ProviderID); err != nil {
				t.Error(err)
			}
			if err := p.Prune(t.Context(), i.MachineID, i.ProviderID); err != nil {
				t.Error(err)
			}
			r.terminate(t, p, i)
		}},
		{"DeleteFirewall", func() {
			if groups, ok := p.(provider.FirewallGroups); ok {
				r.deleteGroup(t, groups, pool)
			}
		}},
	} {
		seen, limited := r.Cloud.Calls(), r.Cloud.Limited(p)
		call.f()
		seen, limited = r.Cloud.Calls()-seen, r.Cloud.Limited(p)-limited
		if seen > limited {
			t.Errorf("%s: the cloud got %d calls, of which %d waited for the limiter", call.name, seen, limited)
		}
	}
	if r.Cloud.Limited(p) == 0 {
		t.Error("no call passed through the rate limiter")
	}
}

func (r *run) missingCredentials(t *testing.T, _ provider.Provider) {
	r.unauthorized(t, r.Cloud.NoCredentials(t, r.cluster))
}

func (r *run) refusedCredentials(t *testing.T, _ provider.Provider) {
	r.unauthorized(t, r.Cloud.WrongCredentials(t, r.cluster))
}

// unauthorized checks that each call returns a one-line error with the provider's name and a remedy, and without secrets.
func (r *run) unauthorized(t *testing.T, p provider.Provider) {
	check := func(what string, err error) {
		t.Helper()
		if !wantErrorKind(t, what, err, provider.Unauthorized) {
			return
		}
		text := err.Error()
		namesProvider := r.Name != "" && strings.Contains(text, r.Name)
		if !namesProvider || strings.Contains(text, "\n") || len(text) < 40 {
			t.Errorf("%s: %q does not say in one line that it is about %q and what to do", what, text, r.Name)
		}
		for _, secret := range r.Cloud.Secrets {
			if strings.Contains(err.Error(), secret) {
				t.Errorf("%s: the error contains a secret", what)
			}
		}
	}
	n := 0
	for _, err := range p.List(t.Context()) {
		check("List", err)
		n++
	}
	if n != 1 {
		t.Errorf("List yielded %d times, want once, with the error", n)
	}
	_, err := p.Resolve(t.Context(), &provisionrv1.Wish{
		ClusterId: r.cluster, Pool: pool, Count: 1, Network: r.Network, Hardware: r.Wish.GetHardware(), Image: r.Wish.GetImage(),
		Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
	})
	check("Resolve", err)
	_, err = p.EnsureNetwork(t.Context(), r.Network)
	check("EnsureNetwork", err)
	check("Terminate", p.Terminate(t.Context(), "m-"+random(16), ""))
	good := r.New(t, r.cluster)
	request := r.request(t, good)
	_, err = p.Launch(t.Context(), request)
	check("Launch", err)
}
