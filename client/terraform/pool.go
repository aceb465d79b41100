package main

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const defaultWait = "30m"

// poolResource is an object that waits for its machines and lists them.
type poolResource struct{ object }

type machine struct {
	Name    string `tfsdk:"name"`
	FQDN    string `tfsdk:"fqdn"`
	Address string `tfsdk:"address"`
}

func (r *poolResource) Schema(ctx context.Context, req resource.SchemaRequest, resp *resource.SchemaResponse) {
	r.object.Schema(ctx, req, resp)
	output := schema.StringAttribute{Computed: true}
	resp.Schema.Attributes["wait"] = schema.StringAttribute{
		Optional: true, Description: "How long to wait until the pool is ready or deleted; 0s does not wait. Default: " + defaultWait + ".",
	}
	resp.Schema.Attributes["machines"] = schema.ListNestedAttribute{
		Computed: true, Description: "The machines that have an address and are not leaving, by number.",
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{"name": output, "fqdn": output, "address": output}},
	}
}

func waitOf(v tftypes.Value) (time.Duration, error) {
	wait, err := time.ParseDuration(cmp.Or(as[string](as[members](v)["wait"]), defaultWait))
	if err != nil || wait < 0 {
		return 0, errs.New(errs.Invalid, "wait is not a duration").WithHint(`write "90s" or "1h", for example`)
	}
	return wait, nil
}

func (r *poolResource) ValidateConfig(ctx context.Context, req resource.ValidateConfigRequest, resp *resource.ValidateConfigResponse) {
	r.object.ValidateConfig(ctx, req, resp)
	_, err := waitOf(req.Config.Raw)
	failed(&resp.Diagnostics, "Invalid pool", err)
}

func (r *poolResource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	if generation := r.create(ctx, req, resp); !resp.Diagnostics.HasError() {
		r.finish(ctx, generation, &resp.State, &resp.Diagnostics)
	}
}

func (r *poolResource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	if generation := r.update(ctx, req, resp); !resp.Diagnostics.HasError() {
		r.finish(ctx, generation, &resp.State, &resp.Diagnostics)
	}
}

func (r *poolResource) finish(ctx context.Context, generation uint64, state *tfsdk.State, diagnostics *diag.Diagnostics) {
	err := r.await(ctx, state.Raw, "ready", func(ctx context.Context, pool *provisionrv1.Pool) (bool, error) {
		generation = cmp.Or(generation, pool.GetMetadata().GetGeneration())
		return proven(ctx, r.api.Rollouts, pool, generation)
	})
	failed(diagnostics, "The pool was applied, but the change is not proven", err)
	r.listMachines(ctx, state, diagnostics)
}

func (r *poolResource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	pool := r.read(ctx, req, resp).GetPool()
	if pool == nil {
		return
	}
	// The configuration matches what is stored, so OpenTofu itself would only say that there is nothing to do.
	if why, name := pool.GetRollout().GetHalted(), nameOf(req.State.Raw); why != "" {
		resp.Diagnostics.AddWarning("The rollout of pool "+name+" is halted",
			why+"\n\nCorrect the configuration, or see `provisionr rollout status "+name+"`.")
	}
	r.listMachines(ctx, &resp.State, &resp.Diagnostics)
}

// Delete waits for the machines to go, because the pool's network and zone cannot be deleted before.
func (r *poolResource) Delete(ctx context.Context, req resource.DeleteRequest, resp *resource.DeleteResponse) {
	if r.object.Delete(ctx, req, resp); resp.Diagnostics.HasError() {
		return
	}
	never := func(context.Context, *provisionrv1.Pool) (bool, error) { return false, nil }
	if err := r.await(ctx, req.State.Raw, "gone", never); !errs.Is(err, errs.NotFound) {
		failed(&resp.Diagnostics, "The pool is still being deleted", err)
	}
}

// proven reports whether a generation is proven on a pool. It fails if that generation is halted, rolled back or superseded.
func proven(ctx context.Context, rollouts provisionrv1.RolloutServiceClient, pool *provisionrv1.Pool, generation uint64) (bool, error) {
	name, current := pool.GetMetadata().GetName(), pool.GetMetadata().GetGeneration()
	refuse := func(why string, f *provisionrv1.SlotFailure) error {
		if !strings.Contains(why, findings.Line(f.GetFailure())) {
			why += "\n\n" + findings.Headline(f.GetSlot(), f.GetFailure())
		}
		for _, line := range f.GetFailure().GetEvidence() {
			why += "\n  " + line
		}
		return errs.New(errs.Conflict, "%s", why).WithHint("see `provisionr rollout status %s`", name)
	}
	if current < generation {
		return false, nil // The watch is behind.
	}
	if current > generation {
		// Older servers report no outcome. Their pool's current generation has to stand for this one.
		status, err := rollouts.GetRollout(ctx, &provisionrv1.GetRolloutRequest{Pool: name, Generation: generation})
		switch outcome := status.GetOutcome(); {
		case err != nil:
			return false, err
		case findings.Ended(outcome):
			return false, refuse(findings.Ending(name, outcome), outcome.GetFailure())
		case outcome.GetState() == provisionrv1.OutcomeState_OUTCOME_STATE_PROVEN:
			return true, nil
		}
	}
	ready, rollout := pool.GetStatus().GetState() == "ready", pool.GetRollout()
	if !ready && rollout.GetHalted() != "" {
		failure := &provisionrv1.SlotFailure{Slot: rollout.GetFailed(), Failure: rollout.GetFailure()}
		return false, refuse("pool "+name+" is not ready: "+pool.GetStatus().GetMessage(), failure)
	}
	return ready, nil
}

// await returns when done accepts the pool and no machine reboots. It fails if done does, the pool is gone, or the resource's wait is over.
func (r *poolResource) await(ctx context.Context, v tftypes.Value, state string, done func(context.Context, *provisionrv1.Pool) (bool, error)) error {
	wait, err := waitOf(v)
	if err != nil || wait == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var seen watched
	for change, err := range r.api.Watch(ctx, &provisionrv1.WatchRequest{Kinds: []string{"pools", "machines"}, Pool: nameOf(v)}) {
		if errs.Is(err, errs.Timeout) {
			break
		} else if err != nil {
			return err
		}
		if change.GetBookmark() == nil {
			seen.update(change)
			continue
		}
		if seen.pool == nil {
			return errs.New(errs.NotFound, "pool %s has been deleted", nameOf(v))
		}
		if ok, err := done(ctx, seen.pool); err != nil || ok && len(seen.rebooting) == 0 {
			return err
		}
	}
	return errs.New(errs.Conflict, "pool %s is not %s: %s", nameOf(v), state, seen.obstacle()).
		WithHint("see `provisionr rollout status %s`", nameOf(v))
}

// listMachines includes unhealthy machines, so that a passing failure does not change the resources that use the list.
func (r *poolResource) listMachines(ctx context.Context, state *tfsdk.State, diagnostics *diag.Diagnostics) {
	list, err := r.api.Machines.ListMachines(ctx, &provisionrv1.ListMachinesRequest{
		Pool: nameOf(state.Raw), FieldSelector: "status.address,status.phase notin (draining,terminating)", OrderBy: "spec.index,metadata.created",
	})
	failed(diagnostics, "Cannot list the pool's machines", err)
	machines := []machine{}
	for _, m := range list.GetMachines() {
		// A replacement has the name of its older predecessor until it takes over.
		if slot := m.GetSpec().GetSlot(); len(machines) == 0 || machines[len(machines)-1].Name != slot {
			machines = append(machines, machine{slot, m.GetSpec().GetFqdn(), m.GetStatus().GetAddress()})
		}
	}
	diagnostics.Append(state.SetAttribute(ctx, path.Root("machines"), machines)...)
}
