package host

import (
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/internal/api/contexts"
)

// If `server admin` has issued new credentials (ana.pem), selectAdmin uses them instead of the initial cert.pem.
func TestSetupSelectsTheLatestAdmin(t *testing.T) {
	dir, config := t.TempDir(), filepath.Join(t.TempDir(), "config.yaml")
	t.Setenv("PROVISIONR_CONFIG", config)
	reinstated := contexts.Context{Name: "prod", Certificate: "ana.pem", Key: "ana.key"}
	if err := contexts.Set(filepath.Join(dir, "config.yaml"), reinstated, true); err != nil {
		t.Fatal(err)
	}
	if err := selectAdmin(dir, "prod", "s1:7443"); err != nil {
		t.Fatal(err)
	}
	saved, err := contexts.Load(config)
	if err != nil {
		t.Fatal(err)
	}
	if c := saved.Find("prod"); c.Certificate != filepath.Join(dir, "ana.pem") || c.Key != filepath.Join(dir, "ana.key") {
		t.Errorf("the context uses %s and %s, want ana.pem and ana.key", c.Certificate, c.Key)
	}
}
