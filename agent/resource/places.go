package resource

import (
	"path"

	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Places returns the paths that a pool manages and their parent directories. Cleanup of unlisted resources must skip them.
func Places(pool *agentv1.PoolComponent) map[string]bool {
	places := make(map[string]bool)
	add := func(name string) {
		for p := name; p != "/" && p != "." && !places[p]; p = path.Dir(p) {
			places[p] = true
		}
	}
	for _, f := range pool.GetFiles() {
		add(f.Path)
	}
	for _, d := range pool.GetDownloads() {
		add(d.Path)
	}
	for _, c := range pool.GetCertificates() {
		for _, file := range pki.ServiceFiles(c.Path) {
			add(file)
		}
	}
	for _, f := range pool.GetFilesystems() {
		add(f.Path)
	}
	for _, s := range pool.GetServices() {
		if s.Content != nil || s.Masked {
			add("/etc/systemd/system/" + s.Name)
		}
	}
	return places
}
