package file

import (
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/keyfile"
)

// expiries returns the deadlines of the keys and certificates in the pool's files. It reads what is installed, because a renewed one
// that waits for the machine's turn does not help yet.
func expiries(p *prove.Round) []prove.Expiry {
	var all []prove.Expiry
	for _, f := range p.State.Pool.GetFiles() {
		if f.GetAbsent() || f.GetDirectory() || f.GetLink() != "" {
			continue
		}
		e := prove.Expiry{Deadline: keyfile.Deadline(p.Host, f.Path), Subject: "file/" + f.Path}
		switch secret := f.GetSecret(); {
		case f.IfMissing:
			e.Remedy = "renew it on the machine, because the file has ifMissing"
		case secret != "":
			e.Remedy, e.Command = "store a renewed one in the secret "+secret, "provisionr secret set "+secret+" --from-file FILE"
		default:
			e.Remedy = "put a renewed one in the manifest, or in the secret that it uses"
		}
		all = append(all, e)
	}
	return all
}
