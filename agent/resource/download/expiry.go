package download

import (
	"path"
	"slices"

	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/keyfile"
)

// expiries returns the expiry dates of the downloads that are repository signing keys or certificates, so that operators can be warned
// in time. It recognizes them by their paths, to avoid reading large programs.
func expiries(p *prove.Round) []prove.Expiry {
	const remedy = "give the download the URL and hash of a renewed one"
	var all []prove.Expiry
	for _, d := range p.State.Pool.GetDownloads() {
		if keyfile.ForPackages(d.Path) || slices.Contains([]string{".pem", ".crt", ".cer", ".der"}, path.Ext(d.Path)) {
			all = append(all, prove.Expiry{Deadline: keyfile.Deadline(p.Host, d.Path), Subject: "download/" + d.Path, Remedy: remedy})
		}
	}
	return all
}
