package state

import (
	"crypto/x509"
	"iter"
	"slices"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// PurposeServices is the purpose of the authorities that sign the certificates of users' services.
const PurposeServices = "services"

// ServiceAuthority is an authority for services with its parsed certificate.
type ServiceAuthority struct {
	*raftlogv1.Authority
	Root *x509.Certificate
}

// ServiceAuthorities returns the trusted certificate authorities for services: the active ones, newest first, and then the prepared
// ones. The first result signs new certificates. An unparsable row is skipped, so that the other authorities stay trusted.
func ServiceAuthorities(rows iter.Seq[*raftlogv1.Authority]) []ServiceAuthority {
	var active, prepared []ServiceAuthority
	for row := range rows {
		if row.GetPurpose() != PurposeServices {
			continue
		}
		switch root, err := x509.ParseCertificate(row.GetCertificate()); {
		case err != nil:
		case row.GetState() == "active":
			active = append(active, ServiceAuthority{row, root})
		case row.GetState() == "prepared":
			prepared = append(prepared, ServiceAuthority{row, root})
		}
	}
	slices.SortStableFunc(active, func(a, b ServiceAuthority) int { return b.Root.NotBefore.Compare(a.Root.NotBefore) })
	return append(active, prepared...)
}
