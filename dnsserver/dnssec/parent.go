package dnssec

import "github.com/provisionr/provisionr/dnsserver/zone"

// keyRecords returns a DNSKEY record for every key, and both CDS and CDNSKEY records (RFC 7344 section 3, RFC 8078) for the keys whose DS
// records the parent should have.
//
// That includes a published key: its DS record is harmless next to the active key's, and is needed before it can sign. It excludes a
// retired key, because by then the parent has the active key's DS record.
func keyRecords(keys []KeyState) []zone.Record {
	var records []zone.Record
	for _, k := range keys {
		records = append(records, k.Key.DNSKEY())
		if k.State == Retired {
			continue
		}
		cds, cdnskey := k.Key.DS(), k.Key.DNSKEY()
		cds.Type, cdnskey.Type = zone.TypeCDS, zone.TypeCDNSKEY
		records = append(records, cds, cdnskey)
	}
	return records
}

// isKeyType reports whether keyRecords produces a type. Every key signs these sets, because a parent accepts CDS and CDNSKEY records only
// from a key whose DS record it has (RFC 7344 section 4.1).
func isKeyType(typ zone.Type) bool {
	return typ == zone.TypeDNSKEY || typ == zone.TypeCDS || typ == zone.TypeCDNSKEY
}
