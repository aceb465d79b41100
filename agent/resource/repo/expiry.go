package repo

import (
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/keyfile"
	"github.com/provisionr/provisionr/internal/pki/expiry"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxRelease bounds a release file that is read for its signatures. Those of whole distributions have about 300 KiB.
const maxRelease = 4 << 20

// expiries returns when the installed signing keys of the pool's repositories expire, so that operators can be warned in advance.
func expiries(p *prove.Round) []prove.Expiry {
	var all []prove.Expiry
	for _, r := range p.State.Pool.GetRepositories() {
		remedy := "put the vendor's new or extended key in signedBy"
		if r.SignedByUrl != "" {
			remedy = "set signedByUrl and signedBySha256 to the vendor's new or extended key"
		}
		for _, deadline := range deadlines(p, r) {
			all = append(all, prove.Expiry{Deadline: deadline, Subject: "repository/" + r.Name, Remedy: remedy})
		}
	}
	return all
}

// deadlines returns when a repository's signatures will stop being valid because its keys expire. There is one deadline for each signed
// Release file in apt's lists directory or, if there are none, one for the whole keyring.
func deadlines(p *prove.Round, r *agentv1.Repository) []expiry.Deadline {
	var ring keyfile.Keyring
	for _, ending := range []string{".asc", ".gpg"} {
		if content, err := conffile.Read(p.Host, layoutOf(p.State).keys+"/"+keyPrefix+r.Name+ending, maxKey); err == nil {
			ring = append(ring, keyfile.ParseKeyring(content, time.Now())...)
		}
	}
	var all []expiry.Deadline
	for _, name := range releaseFiles(p, r) {
		if !strings.HasSuffix(name, "InRelease") {
			name += ".gpg"
		}
		if signed, err := conffile.Read(p.Host, "/var/lib/apt/lists/"+name, maxRelease); err == nil {
			all = append(all, ring.DeadlineFor(signed))
		}
	}
	if len(all) == 0 {
		return []expiry.Deadline{ring.Deadline()}
	}
	return all
}
