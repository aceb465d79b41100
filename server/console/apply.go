package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/origin"
	"github.com/provisionr/provisionr/internal/status/plantext"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxAttempts bounds how often an apply is planned anew because the pool's version moved on, as it does during a rollout.
const maxAttempts = 3

// submitDraft answers the buttons Plan, Apply and Back. Whatever goes wrong, the text comes back.
func submitDraft(ctx context.Context, r *request) (*page, error) {
	d := r.draft()
	if err := r.mayApply(d.Pool); err != nil || r.Form.Has("back") {
		return r.editor(ctx, d, err), nil
	}
	for attempt := 1; ; attempt++ {
		objects, warnings, err := r.parse(ctx, d)
		if err != nil {
			return r.editor(ctx, d, err), nil
		}
		plan, err := r.manifests.Plan(ctx, &provisionrv1.PlanRequest{Objects: objects})
		changes, confirmed := plan.GetChanges(), r.Form.Has("apply")
		if err == nil && confirmed && plantext.CountChanging(changes) == 0 {
			return applied(d, objects), nil // The form was submitted twice.
		}
		if theirs, err := r.pin(ctx, d, objects); err != nil {
			return r.editor(ctx, d, err, theirs...), nil
		}
		switch {
		case err != nil:
			return r.editor(ctx, d, err), nil
		case !confirmed || plantext.CountRefused(changes) > 0 || r.shown() != plan.GetFingerprint():
			return r.review(ctx, d, objects, plan, warnings), nil
		}
		_, err = r.manifests.Apply(ctx, &provisionrv1.ApplyRequest{
			Objects: objects, RequestId: fmt.Sprint(r.requestID(), "-", attempt), Fingerprint: r.shown(),
		})
		if err == nil {
			return applied(d, objects), nil
		}
		if raced := errs.Is(err, errs.Conflict) || errs.Is(err, errs.Stale); !raced || attempt == maxAttempts {
			return r.editor(ctx, d, err), nil
		}
	}
}

func applied(d *draft, objects []*provisionrv1.Object) *page {
	pools := poolsOf(objects)
	main := nameOf(pools[max(0, slices.Index(namesOf(pools), d.Main))])
	return done("/pools/"+main+"/rollout", "The manifest is applied.")
}

// pin gives the pools the versions that they must still have at the commit. It fails if they are no longer what the draft began
// with, and then moves the draft's base and returns the differences, so that the person can go on after seeing them.
func (r *request) pin(ctx context.Context, d *draft, objects []*provisionrv1.Object) (theirs []*provisionrv1.FieldChange, _ error) {
	if d.Pool == "" {
		if r.info.GetCluster().GetFeatureLevel() >= origin.Level {
			for _, pool := range poolsOf(objects) {
				pool.Metadata.Version = &provisionrv1.Version{} // It must not exist.
			}
		}
		return nil, r.refuseExisting(ctx, poolsOf(objects)...)
	}
	pool, err := r.getPool(ctx, d.Pool)
	switch {
	case errs.Is(err, errs.NotFound) || pool.GetMetadata().GetDeleted() != nil:
		return nil, errs.New(errs.Conflict, "pool %s has been deleted", d.Pool).WithHint("to create it again, paste your text into New pool")
	case err != nil:
		return nil, err
	case baseOf(pool) == d.Base:
		objects[0].GetPool().Metadata.Version = pool.GetMetadata().GetVersion()
		return nil, nil
	}
	if now := pool.GetMetadata().GetGeneration(); d.Generation != 0 && d.Generation < now {
		// The earlier generation may not be kept. The next plan shows the differences in any case.
		diff, _ := r.rollouts.DiffRevisions(ctx, &provisionrv1.DiffRevisionsRequest{Pool: d.Pool, From: d.Generation, To: now, Consistency: local})
		theirs = diff.GetFields()
	}
	d.Base, d.Generation = baseOf(pool), pool.GetMetadata().GetGeneration()
	return theirs, errs.New(errs.Conflict, "pool %s has been changed since you began to edit it, so nothing was applied", d.Pool).
		WithHint("your text is kept, but may undo that change: take over what should stay, and plan again")
}

// shown returns the fingerprint of the plan that a form showed. A form without one approves nothing.
func (r *request) shown() string { return cmp.Or(r.FormValue("shown"), "none") }

type reviewView struct {
	draftView
	Changes          *planView
	Warnings         []problem
	CanApply         bool
	Shown, RequestID string
}

// review shows the plan of a draft, in the words of the command line.
func (r *request) review(ctx context.Context, d *draft, objects []*provisionrv1.Object,
	plan *provisionrv1.PlanResponse, warnings []problem) *page {
	changes := plan.GetChanges()
	p, common := r.draftPage(ctx, d, objects)
	refused := plantext.CountRefused(changes) > 0
	p.view, p.Subtitle = "review", "This is the plan. Nothing has been changed yet"
	p.Data = reviewView{
		draftView: common, Changes: viewOfPlan(plantext.Writer{}, changes...), Warnings: warnings,
		CanApply: !refused && plantext.CountChanging(changes) > 0, Shown: plan.GetFingerprint(), RequestID: rand.Text(),
	}
	switch {
	case refused:
		p.Error = errs.New(errs.Invalid, "this manifest cannot be applied").WithHint("see the error lines of the plan")
	case r.Form.Has("apply"):
		p.Error = errs.New(errs.Conflict, "the plan has changed since it was shown, so nothing was applied").WithHint("review the new plan")
	}
	if p.Error != nil {
		p.status = errs.KindOf(p.Error).HTTPStatus()
	}
	return p
}
