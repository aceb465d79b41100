package file

import (
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/keyfile"
)

// expiries returns the expiry dates of the keys and certificates in the manifest's files. It reads the installed files, because a
// renewed certificate does not help while its installation is deferred.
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
