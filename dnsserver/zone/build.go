package zone

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
)

// Build makes a zone. It rejects names outside the origin, malformed names and data, wildcards, delegations, conflicting records at one
// name (such as a second PTR), and RRsets that do not fit a message.
func Build(cfg Config) (*Zone, error) {
	origin, err := AppendName(nil, cfg.Origin)
	if err != nil {
		return nil, fmt.Errorf("cannot build zone: %w", err)
	}
	z := &Zone{origin: origin, serial: cfg.Serial, ttl: cfg.TTL, mode: cfg.Mode, partial: cfg.Partial}
	if err := z.build(cfg); err != nil {
		return nil, fmt.Errorf("cannot build zone %s: %w", z.Origin(), err)
	}
	return z, nil
}

// build adds the records to an empty zone, as one change for each name.
func (z *Zone) build(cfg Config) error {
	if cfg.TTL > math.MaxInt32 || cfg.NegativeTTL > math.MaxInt32 {
		return errTTL
	}
	if len(cfg.NS) == 0 && !cfg.Partial {
		return errors.New("no name server given")
	}
	if err := z.setSOA(cfg); err != nil {
		return err
	}
	servers, err := z.setServers(cfg)
	if err != nil {
		return err
	}
	byName := map[string][]Record{}
	for _, records := range [...][]Record{cfg.Records, servers} {
		for _, r := range records {
			rel, err := z.check(r)
			if err != nil {
				return err
			}
			byName[rel] = append(byName[rel], r)
		}
	}
	z.names = newDirectory(maphash.MakeSeed(), 0)
	return z.replace(byName)
}

// setSOA builds the data of the SOA record. Without name servers, the origin is the primary server's name (RFC 6303 section 3).
func (z *Zone) setSOA(cfg Config) (err error) {
	primary := z.origin
	if len(cfg.NS) > 0 {
		if primary, err = AppendName(nil, cfg.NS[0].Name); err != nil {
			return err
		}
	}
	negative := cmp.Or(cfg.NegativeTTL, min(cfg.TTL, 10))
	data, err := AppendName(bytes.Clone(primary), "hostmaster."+z.Origin())
	if err != nil {
		return err
	}
	for _, v := range []uint32{cfg.Serial, soaRefresh, soaRetry, soaExpire, negative} {
		data = binary.BigEndian.AppendUint32(data, v)
	}
	z.soa = data
	return nil
}

// setServers stores the NS records. It returns address records for the name servers whose names are within the zone.
func (z *Zone) setServers(cfg Config) (addresses []Record, err error) {
	for _, ns := range cfg.NS {
		name, err := AppendName(nil, ns.Name)
		if err != nil {
			return nil, err
		}
		if !cfg.Partial {
			z.ns = append(z.ns, Record{Type: TypeNS, Data: name})
		}
		if !within(name, z.origin) {
			continue
		}
		for _, addr := range ns.Addresses {
			addresses = append(addresses, Address(ns.Name, addr))
		}
	}
	return addresses, nil
}
