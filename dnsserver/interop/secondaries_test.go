//go:build machine

package interop

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/transfer"
	"github.com/provisionr/provisionr/dnsserver/tsig"
	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/e2e/support/porttest"
)

const (
	// changes is the number of versions of each zone that are published. The test pauses rounds times to let the secondaries catch up.
	changes = 1000
	rounds  = 10
	// catchUpTimeout bounds how long a secondary may be behind.
	catchUpTimeout = 30 * time.Second
	// secret is shared by all TSIG keys. The keys have different names, so that our log shows which secondary made a transfer.
	secret = "0123456789abcdef0123456789abcdef"
)

// secondary is a third-party server that copies its zones from ours.
type secondary struct {
	name string
	addr netip.AddrPort
	key  tsig.Key
}

// newSecondaries assigns an address and a TSIG key to each secondary. The daemons are started later, once our server is configured for them.
func newSecondaries(t *testing.T, names ...string) []secondary {
	t.Helper()
	var all []secondary
	for _, name := range names {
		key, err := tsig.NewKey(name+"-key", tsig.SHA256, []byte(secret))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, secondary{name: name, addr: netip.AddrPortFrom(loopback, porttest.Reserve(t)), key: key})
	}
	return all
}

// BIND, NSD and Knot run as secondaries while an unsigned and a signed zone change. Each must end up with identical zones, using one
// full transfer and then only incremental transfers.
func TestSecondaries(t *testing.T) {
	signer := newSigner(t, newKey(t, signedOrigin))
	plain := build(t, plainOrigin, zone.Unsigned, forwardRecords(t, plainOrigin, manyHosts))
	signed := presign(t, signer, build(t, signedOrigin, zone.Presigned, forwardRecords(t, signedOrigin, manyHosts)))
	us := serve(t, []*zone.Zone{plain, signed}, nil)
	secondaries := newSecondaries(t, "bind", "nsd", "knot")
	var policy transfer.Policy
	for _, s := range secondaries {
		policy.Keys = append(policy.Keys, s.key)
		policy.Secondaries = append(policy.Secondaries, transfer.Secondary{Address: s.addr, Key: s.key})
	}
	us.policy.Store(&map[string]transfer.Policy{plainOrigin: policy, signedOrigin: policy})
	startSecondaries(t, us.addr, secondaries)

	waitForSecondaries := func() {
		for _, s := range secondaries {
			for _, z := range []*zone.Zone{plain, signed} {
				eventually(t, catchUpTimeout, func() error {
					serial, err := serialOf(t.Context(), s.addr, z.Origin())
					if err == nil && serial != z.Serial() {
						err = fmt.Errorf("%s has serial %d of %s, we have %d", s.name, serial, z.Origin(), z.Serial())
					}
					return err
				})
			}
		}
	}
	for i := range changes {
		if i%(changes/rounds) == 0 {
			waitForSecondaries()
		}
		next := apply(t, plain, change(i, plainOrigin))
		signedChanges, err := signer.Sign(t.Context(), signed, signed.Serial()+1, []zone.Change{change(i, signedOrigin)})
		if err != nil {
			t.Fatal(err)
		}
		nextSigned := apply(t, signed, signedChanges...)
		us.transfers.Delta(plain, next, []string{change(i, plainOrigin).Name})
		us.transfers.Delta(signed, nextSigned, owners(signedChanges))
		plain, signed = next, nextSigned
		us.publish(t, plain, signed)
		us.transfers.Notify(plainOrigin, signedOrigin)
	}
	waitForSecondaries()

	for _, s := range secondaries {
		for _, z := range []*zone.Zone{plain, signed} {
			if diff := cmp.Diff(content(t, z), fetch(t, s.addr, z.Origin())); diff != "" {
				t.Errorf("%s has different records in %s (-ours +theirs):\n%s", s.name, z.Origin(), diff)
			}
			axfrs := us.log.count(transferID{s.key.Name(), z.Origin(), "AXFR"})
			ixfrs := us.log.count(transferID{s.key.Name(), z.Origin(), "IXFR"})
			t.Logf("%s: %s: %d AXFR, %d IXFR", s.name, z.Origin(), axfrs, ixfrs)
			if axfrs != 1 || ixfrs < rounds {
				t.Errorf("%s fetched %s with %d AXFR and %d IXFR, want 1 and at least %d", s.name, z.Origin(), axfrs, ixfrs, rounds)
			}
		}
	}
}

// change returns the nth change, which adds a machine, changes its address or removes it.
func change(n int, origin string) zone.Change {
	name := fmt.Sprintf("web-%d.%s", 1+n*7%(manyHosts+manyHosts/2), origin)
	if n%3 == 2 {
		return zone.Change{Name: name}
	}
	return zone.Change{Name: name, Records: hostRecords(name, n)}
}

func apply(t *testing.T, z *zone.Zone, changes ...zone.Change) *zone.Zone {
	t.Helper()
	next, err := z.With(z.Serial()+1, changes)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func owners(changes []zone.Change) []string {
	var names []string
	for _, c := range changes {
		names = append(names, c.Name)
	}
	return names
}

// content returns all records of a zone in presentation form, sorted.
func content(t *testing.T, z *zone.Zone) []string {
	t.Helper()
	var texts []string
	for r := range z.All() {
		texts = append(texts, toRR(t, r).String())
	}
	slices.Sort(texts)
	return texts
}

// fetch returns the records of a server's zone in presentation form, sorted.
func fetch(t *testing.T, from netip.AddrPort, origin string) []string {
	t.Helper()
	m := new(dns.Msg)
	m.SetAxfr(origin)
	envelopes, err := new(dns.Transfer).In(m, from.String())
	if err != nil {
		t.Fatal(err)
	}
	var texts []string
	for e := range envelopes {
		err = errors.Join(err, e.Error)
		for _, rr := range e.RR {
			texts = append(texts, rr.String())
		}
	}
	if err != nil || len(texts) < 2 {
		t.Fatalf("%s: %d records: %v", origin, len(texts), err)
	}
	texts = texts[:len(texts)-1] // An AXFR repeats the SOA record at the end.
	slices.Sort(texts)
	return texts
}

// startSecondaries starts the daemons, which fetch the zones.
func startSecondaries(t *testing.T, primary netip.AddrPort, secondaries []secondary) {
	t.Helper()
	encoded := base64.StdEncoding.EncodeToString([]byte(secret))
	zones := []string{plainOrigin, signedOrigin}
	for _, s := range secondaries {
		dir, conf := t.TempDir(), new(strings.Builder)
		switch s.name {
		case "bind":
			fmt.Fprintf(conf, "key %q { algorithm hmac-sha256; secret %q; };\n", s.key.Name(), encoded)
			for _, origin := range zones {
				fmt.Fprintf(conf, bindSecondary, origin, primary.Addr(), primary.Port(), s.key.Name())
			}
			bind(t, s.addr, zones, conf.String())
		case "nsd":
			fmt.Fprintf(conf, nsdServer, dir, s.addr.Addr(), s.addr.Port(), identity, cookieSecret)
			fmt.Fprintf(conf, "key:\n  name: %q\n  algorithm: hmac-sha256\n  secret: %q\n", s.key.Name(), encoded)
			for i, origin := range zones {
				fmt.Fprintf(conf, nsdSecondary, origin, fmt.Sprintf("%s/zone%d", dir, i), primary.Addr(), primary.Port(), s.key.Name())
			}
			start(t, s.name, s.addr, zones, copyProgram(t, "nsd"), "-d", "-c", writeFile(t, dir, "nsd.conf", conf.String()))
		case "knot":
			fmt.Fprintf(conf, knotServer, dir, s.addr.Addr(), s.addr.Port(), identity, cookieSecret)
			fmt.Fprintf(conf, knotSecondary, s.key.Name(), encoded, primary.Addr(), primary.Port())
			for _, origin := range zones {
				fmt.Fprintf(conf, "  - domain: %q\n    master: ours\n    acl: [ours, copy]\n    zonefile-sync: -1\n", origin)
			}
			start(t, s.name, s.addr, zones, copyProgram(t, "knotd"), "-c", writeFile(t, dir, "knot.conf", conf.String()))
		}
	}
}

const bindSecondary = `zone %[1]q {
  type secondary;
  file "%[1]sdb";
  primaries { %[2]s port %[3]d key %[4]q; };
  allow-notify { key %[4]q; };
};
`

const nsdSecondary = `zone:
  name: %[1]q
  zonefile: %[2]q
  request-xfr: %[3]s@%[4]d %[5]s
  allow-notify: %[3]s %[5]s
  provide-xfr: %[3]s NOKEY
`

const knotSecondary = `key:
  - id: %[1]s
    algorithm: hmac-sha256
    secret: %[2]s
remote:
  - id: ours
    address: %[3]s@%[4]d
    key: %[1]s
acl:
  - id: ours
    key: %[1]s
    action: notify
  - id: copy
    address: %[3]s
    action: transfer
zone:
`
