package hosting

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// Trial creates a temporary provider for a plan. It must run the provider until the context ends, because a plugin's process exits only
// when Run returns.
func TestTrialRunsUntilItsContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &eventLog{}
		h := &Providers{config: Config{Env: provider.Env{Logger: slog.New(slog.DiscardHandler)}, Kinds: []provider.Kind{{
			Name: "plugin", New: func(provider.Env, *provisionrv1.Provider) (provider.Provider, error) {
				return fakeProvider{log: log}, nil
			},
		}}}}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		spec := &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Plugin{Plugin: &provisionrv1.PluginProvider{}}}
		if _, err := h.Trial(ctx, &provisionrv1.Provider{Spec: spec}); err != nil {
			t.Error(err)
		}
		for _, want := range []string{"start", "stop"} {
			synctest.Wait()
			if got := log.take(); !slices.Equal(got, []string{want}) {
				t.Errorf("got %v, want %s", got, want)
			}
			cancel()
		}
	})
}
