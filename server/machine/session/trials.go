package session

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// maxTrials bounds the witnesses of one call, and maxTrialPorts the ports of each.
	maxTrials     = 16
	maxTrialPorts = 64
	// maxTrialCalls bounds the calls in progress on this server.
	maxTrialCalls = 256
	// trialTimeout bounds one attempt to connect. It leaves time for one lost packet, which Linux sends again after a second.
	trialTimeout = 1500 * time.Millisecond
)

// TryPorts has witnesses connect to ports at the caller's recorded address, and returns their attempts. The caller chooses the witnesses
// among the machines that it knows, and judges the result, because only it knows where it listens and which packets have arrived.
func (h *Hub) TryPorts(ctx context.Context, req *agentv1.TryPortsRequest) (*agentv1.TryPortsResponse, error) {
	m, err := h.authenticate(ctx, "try ports")
	if err != nil {
		return nil, err
	}
	id, snapshot := m.GetMetadata().GetName(), h.cfg.State.Read()
	// A leader of the previous release would hold it against a machine that a port cannot be tried.
	if snapshot.FeatureLevel() < state.LevelSafeDefaults {
		return nil, errs.New(errs.Unsupported, "ports are not tried until the upgrade is finished").WithHint("%s", state.LevelHint)
	}
	tooLarge := func(t *agentv1.Trial) bool { return len(t.GetPorts()) > maxTrialPorts }
	if len(req.GetTrials()) > maxTrials || slices.ContainsFunc(req.GetTrials(), tooLarge) {
		return nil, errs.New(errs.Invalid, "too many trials: ask for at most %d witnesses, with %d ports each", maxTrials, maxTrialPorts)
	}
	address := dnszone.FirstAddress(snapshot, m)
	// A simulated machine's address is made up, and may be somebody else's.
	if address == "" || snapshot.Provider(m.GetSpec().GetProvider()).GetSpec().GetSim() != nil {
		return nil, errs.New(errs.Conflict, "the address of %s is not known", m.GetSpec().GetSlot())
	}
	compiled, err := h.compiler.Compile(snapshot, id)
	if err != nil {
		return nil, err
	}
	release, err := h.trials.Take(id)
	if err != nil {
		return nil, err
	}
	defer release()
	resp := &agentv1.TryPortsResponse{}
	var all sync.WaitGroup
	for _, trial := range req.GetTrials() {
		result := &agentv1.ReachList{}
		resp.Results = append(resp.Results, result)
		switch witness := snapshot.Machine(trial.GetWitness()); {
		case trial.GetWitness() == "":
			all.Go(func() { result.Reached = h.tryFromServer(ctx, address, trial.GetPorts()) })
		// A witness that has just left, or that the caller has no business with, is not asked.
		case witness != nil && compiled.Reads(map[string]bool{witness.GetSpec().GetPool(): true}):
			all.Go(func() { result.Reached = h.tryFromMachine(ctx, address, trial) })
		}
	}
	all.Wait()
	return resp, nil
}

func (h *Hub) tryFromServer(ctx context.Context, address string, ports []uint32) []*agentv1.Reach {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	attempts := make([]*agentv1.Reach, len(ports))
	var all sync.WaitGroup
	for i, port := range ports {
		all.Go(func() {
			attempts[i] = &agentv1.Reach{Port: port}
			if err := h.connect(ctx, address, port); err != nil {
				attempts[i].Error, attempts[i].Refused = text.Head(err.Error(), maxText), errors.Is(err, syscall.ECONNREFUSED)
			}
		})
	}
	all.Wait()
	return attempts
}

// tryFromMachine returns a witness's attempts, or none if it does not answer.
func (h *Hub) tryFromMachine(ctx context.Context, address string, trial *agentv1.Trial) (attempts []*agentv1.Reach) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	probe := &agentv1.Probe{Address: address, Ports: trial.GetPorts(), ConnectOnly: true, Timeout: durationpb.New(trialTimeout)}
	answer, _ := h.cfg.Peers().Ask(ctx, trial.GetWitness(), &agentv1.Ask{Kind: &agentv1.Ask_Probe{Probe: probe}})
	for _, r := range answer.GetReached().GetReached() {
		if len(attempts) < len(trial.GetPorts()) && slices.Contains(trial.GetPorts(), r.GetPort()) {
			attempts = append(attempts, &agentv1.Reach{Port: r.GetPort(), Error: text.Head(r.GetError(), maxText), Refused: r.GetRefused()})
		}
	}
	return attempts
}
