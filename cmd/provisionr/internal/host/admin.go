package host

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
	"github.com/provisionr/provisionr/internal/api/contexts"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/server"
)

// saveAdmin writes the first administrator's credentials to dir and makes them the current context of the command line, if it can.
func saveAdmin(dir, name, address string, c server.Credentials, s render.Streams) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return errs.New(errs.Internal, "cannot save the administrator's credentials: %w", err)
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return errs.New(errs.Internal, "cannot save the administrator's credentials: %w", err)
	}
	for file, data := range map[string][]byte{"cert.pem": c.Certificate, "key.pem": c.Key, "ca.pem": c.Roots} {
		if err := pki.WriteFile(filepath.Join(dir, file), data); err != nil {
			return err
		}
	}
	// The directory gets its own context file with relative paths, so that it can be copied elsewhere.
	own := contexts.Context{Name: name, Servers: []string{address}, CAFile: "ca.pem", Certificate: "cert.pem", Key: "key.pem"}
	if err := contexts.Set(filepath.Join(dir, "config.yaml"), own, true); err != nil {
		return err
	}
	selectAdminOrWarn(dir, name, address, s)
	return nil
}

// selectAdminOrWarn makes the credentials in dir the current context. A failure is only a warning, because a service may have no home.
func selectAdminOrWarn(dir, name, address string, s render.Streams) {
	if err := selectAdmin(dir, name, address); err != nil {
		fmt.Fprintf(s.Err, "cannot save a context for this cluster (%v); set PROVISIONR_CONFIG=%s\n", err, filepath.Join(dir, "config.yaml"))
	}
}

// selectAdmin adds a context with the admin credentials in dir to the user's CLI configuration, and makes it the current context.
func selectAdmin(dir, name, address string) error {
	own, err := contexts.Load(filepath.Join(dir, "config.yaml"))
	if err != nil {
		return err
	}
	// `server admin` may have replaced the first credentials. Version 0.1.0 wrote no config.yaml.
	certificate, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	if latest := own.Find(own.Current); latest != nil {
		certificate, key = latest.Path(latest.Certificate), latest.Path(latest.Key)
	}
	path, err := contexts.DefaultPath()
	if err != nil {
		return err
	}
	return contexts.Set(path, contexts.Context{
		Name: name, Servers: []string{address}, CAFile: filepath.Join(dir, "ca.pem"), Certificate: certificate, Key: key,
	}, true)
}
