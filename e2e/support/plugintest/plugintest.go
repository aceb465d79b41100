// Package plugintest runs a provider plugin's executable in the same way as a Provisionr server does. A plugin's author can use it to
// run the conformance suite, package providertest, from the plugin's own module.
package plugintest

import (
	"context"
	"log/slog"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/plugin"
)

// Build compiles a main package, such as ".", and returns the program's path.
func Build(t *testing.T, pkg string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "plugin")
	if out, err := exec.Command("go", "build", "-o", path, pkg).CombinedOutput(); err != nil {
		t.Fatalf("cannot build the plugin: %v\n%s", err, out)
	}
	return path
}

// New returns a function for providertest.Config.New. Each call of that function starts the plugin with the given settings, and stops
// it when the test ends. The plugin logs to the test's output.
func New(path string, settings map[string]string) func(t *testing.T, cluster string) provider.Provider {
	return func(t *testing.T, cluster string) provider.Provider {
		t.Helper()
		env := provider.Env{
			ClusterID: cluster, DataDir: t.TempDir(), Plugins: map[string]string{"tested": path},
			Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
		}
		p, err := plugin.Start(env, &provisionrv1.Provider{
			Metadata: &provisionrv1.Metadata{Name: "tested"},
			Spec: &provisionrv1.ProviderSpec{
				Type: &provisionrv1.ProviderSpec_Plugin{Plugin: &provisionrv1.PluginProvider{Name: "tested", Settings: settings}},
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		// The suite's cleanup functions still call the provider after the test's context has ended.
		ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
		var running sync.WaitGroup
		running.Go(func() { _ = p.Run(ctx) }) // It returns nil.
		t.Cleanup(func() {
			stop()
			running.Wait()
		})
		return p
	}
}
