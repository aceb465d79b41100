package cluster

import (
	"path/filepath"
	"slices"

	"github.com/provisionr/provisionr/internal/api/contexts"
	"github.com/provisionr/provisionr/internal/errs"
)

// ContextOf returns the client configuration (server addresses and TLS files, like a kubectl context) for calling the API as the server
// that owns the data directory dir. That server's address is listed first. The server may be running. The caller needs read access to
// the server's private key.
func ContextOf(dir string) (contexts.Context, error) {
	none := contexts.Context{}
	dir, err := filepath.Abs(identityDir(dir))
	if err != nil {
		return none, errs.New(errs.Internal, "cannot find the data directory: %w", err)
	}
	if err := checkIdentity(dir); err != nil {
		return none, err
	}
	id, err := openIdentity(dir)
	if err != nil {
		return none, err
	}
	known, err := id.loadServers()
	if err == nil && known == nil {
		err = errs.New(errs.Unavailable, "the server in %s has not served yet with this version", dir).WithHint("start it, and try again")
	}
	if err != nil {
		return none, err
	}
	c := contexts.Context{
		Name: id.member.Name, Cluster: id.member.Cluster, CAFile: filepath.Join(dir, "roots.pem"),
		Certificate: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"),
	}
	for m := range known.Members() {
		at := len(c.Servers)
		if m.GetMetadata().GetName() == id.member.Name {
			at = 0
		}
		c.Servers = slices.Insert(c.Servers, at, m.GetApiAddress())
	}
	return c, nil
}
