package api

import (
	"context"
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/state"
)

// AdoptImage pins the OS image from which a pool's new machines are launched. At each of the pool's providers, it pins the newest image
// that matches the pool's image selector, or the image with the requested ID. Existing machines are not replaced.
func (s *rolloutService) AdoptImage(ctx context.Context, req *provisionrv1.AdoptImageRequest) (*provisionrv1.SteerRolloutResponse, error) {
	// An ID could name any image in the account, such as one that another team has baked.
	if req.Id != "" && !auth.FromContext(ctx).Rights().OperatesCluster() {
		return nil, errs.New(errs.Denied, "cannot adopt an image by its ID: that needs the role operator on the whole cluster").
			WithHint("`provisionr rollout image %s` adopts the newest one", req.Pool)
	}
	snapshot, pool, err := s.readActivePool(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER, req.Pool, 0)
	if err != nil {
		return nil, err
	}
	selectors, err := selectorsFor(snapshot, pool, req)
	if err != nil {
		return nil, err
	}
	// Query every provider first, so that a provider's error changes nothing.
	var pins []*raftlogv1.PinImage
	for _, selector := range selectors {
		image, err := s.providerChecker.Image(ctx, snapshot, pool, selector, req.Id)
		if err != nil {
			return nil, err
		}
		if image != nil {
			pins = append(pins, &raftlogv1.PinImage{Pool: req.Pool, Image: image, Replaces: snapshot.PinnedImage(pool, selector).GetId()})
		}
	}
	if len(pins) == 0 {
		return nil, errs.New(errs.Conflict, "pool %s has no image to adopt: its manifest or its provider fixes the image", req.Pool).
			WithHint("change spec.os or spec.image, which replaces its machines")
	}
	resp := &provisionrv1.SteerRolloutResponse{Version: snapshot.Version()}
	var messages []string
	for _, pin := range pins {
		messages = append(messages, describePin(pool, pin))
		if pin.Replaces == pin.Image.GetId() {
			continue
		}
		id := req.RequestId
		if resp.Changed {
			id = newID() // A request ID covers only one command. A retry is still safe, because it skips the pins that exist.
			// The first pin has changed the version that If-Match names.
			ctx = call.WithoutConditions(ctx)
		}
		if resp.Version, err = s.write(ctx, id, &raftlogv1.Command{Kind: &raftlogv1.Command_PinImage{PinImage: pin}}); err != nil {
			return nil, err
		}
		resp.Changed = true
	}
	resp.Message = strings.Join(messages, "; ")
	return resp, nil
}

// selectorsFor returns the image selector for each provider that the request concerns. It skips providers where the image is fixed.
func selectorsFor(snapshot *state.Snapshot, pool *provisionrv1.Pool, req *provisionrv1.AdoptImageRequest) ([]*provisionrv1.ImageSelector, error) {
	providers := spec.Providers(pool.GetSpec())
	switch hint := "give --provider with one of " + strings.Join(providers, ", "); {
	case state.UsesProvider(pool, req.Provider):
		providers = []string{req.Provider}
	case req.Provider != "":
		return nil, errs.New(errs.Invalid, "pool %s does not use provider %q", req.Pool, req.Provider).WithHint("%s", hint)
	case req.Id != "" && len(providers) > 1:
		return nil, errs.New(errs.Invalid, "cannot adopt image %q: pool %s has several providers", req.Id, req.Pool).WithHint("%s", hint)
	}
	var selectors []*provisionrv1.ImageSelector
	for _, name := range providers {
		if selector := snapshot.SelectorOf(name, spec.At(pool.GetSpec(), name)); selector != nil {
			selectors = append(selectors, selector)
		}
	}
	return selectors, nil
}

// describePin returns a message for the user that describes the effect of a pin, and how to undo it.
func describePin(pool *provisionrv1.Pool, pin *raftlogv1.PinImage) string {
	where, flag := "", ""
	if provider := pin.Image.GetSelector().GetProvider(); len(pool.GetSpec().GetProviders()) > 1 {
		where, flag = " at "+provider, " --provider "+provider
	}
	message := fmt.Sprintf("new machines of pool %s%s get image %s", pin.Pool, where, state.Named(pin.Image.GetName(), pin.Image.GetId()))
	switch pin.Replaces {
	case pin.Image.GetId():
		return message + " already"
	case "":
		return message + ", and none is replaced"
	}
	return fmt.Sprintf("%s, and none is replaced; to go back: provisionr rollout image %s%s --id %s", message, pin.Pool, flag, pin.Replaces)
}
