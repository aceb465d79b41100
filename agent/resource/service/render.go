package service

import (
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/internal/render"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/tmpl"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// rendered returns the pool's services with their units and initializers filled in, and by name why that failed for some.
func rendered(s *desired.State) (services []*agentv1.Service, broken map[string]error) {
	broken = make(map[string]error)
	renderer := sync.OnceValue(func() *render.Renderer { return render.New(s) })
	for _, want := range s.Pool.GetServices() {
		if want.Render {
			want = proto.CloneOf(want)
			broken[want.Name] = fill(renderer(), want)
		}
		services = append(services, want)
	}
	return services, broken
}

func fill(r *render.Renderer, want *agentv1.Service) error {
	texts, command := []*string{want.Content, want.Override, &want.Confirm}, want.Initialize.GetCommand()
	for i := range command {
		texts = append(texts, &command[i])
	}
	for _, text := range texts {
		if text == nil {
			continue
		}
		if len(tmpl.Secrets(*text)) > 0 {
			return errs.New(errs.Invalid, "cannot render %s: every account could read the secret in it", want.Name)
		}
		// Without secrets there is nothing to wait for.
		filled, _, err := r.Template(context.Background(), want.Name, *text)
		if err != nil {
			return err
		}
		*text = string(filled)
	}
	return nil
}
