package dnssec

import "github.com/provisionr/provisionr/dnsserver/zone"

// keyRecords returns a DNSKEY record for every key. For each key whose DS record the parent zone should have, it also returns CDS and
// CDNSKEY records (RFC 7344 section 3, RFC 8078).
//
// The parent should have the DS record of a key that is published but not yet active: the record is harmless next to that of the active
// key, and is needed before the new key can sign. A retired key needs no DS record, because by then the parent has the active key's.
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
