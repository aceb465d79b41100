package dnssec

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/dnsserver/zone"
)

// requestedDS gives, for each of the four versions of a zone in a key rollover, the DS set that its CDS records request from the parent zone.
// The values index parentSets: 0 is the old key, 1 is both keys, and 2 is the new key.
var requestedDS = [4]int{0, 1, 2, 2}

// referenceRecords returns the CDS or CDNSKEY records for the keys, as miekg/dns generates them.
func referenceRecords(t *testing.T, typ uint16, keys ...*Key) (text []string) {
	t.Helper()
	for _, k := range keys {
		r := k.DNSKEY()
		r.TTL = 300
		public := toRR(t, r).(*dns.DNSKEY)
		if typ == dns.TypeCDS {
			text = append(text, public.ToDS(dns.SHA256).ToCDS().String())
		} else {
			text = append(text, public.ToCDNSKEY().String())
		}
	}
	slices.Sort(text)
	return text
}

// At every step of a rollover, the zone's CDS and CDNSKEY records list the keys that the parent should have. Every key signs these
// records, because the parent may trust either key.
func TestCDSRecordsFollowTheRollover(t *testing.T) {
	r := newRollover(t)
	for i, states := range r.states {
		var all, requested []*Key
		for j, k := range r.keys {
			if rolloverStates[i][j] != 0 {
				all = append(all, k)
			}
			if parentSets[requestedDS[i]][j] {
				requested = append(requested, k)
			}
		}
		set, online := onlineZones(t, states...)
		for _, typ := range []uint16{dns.TypeCDS, dns.TypeCDNSKEY} {
			want := referenceRecords(t, typ, requested...)
			check := func(mode string, got []string) {
				t.Helper()
				if slices.Sort(got); !slices.Equal(got, want) {
					t.Errorf("version %d, %s: %s\nwant %s", i, mode, strings.Join(got, "\n"), strings.Join(want, "\n"))
				}
			}
			var presigned []string
			for record := range r.versions[i].Records(testOrigin) {
				if record.Type == zone.Type(typ) {
					presigned = append(presigned, toRR(t, record).String())
				}
			}
			check("presigned", presigned)
			if by := signers(t, r.versions[i], r.versions[i], testOrigin, zone.Type(typ)); len(by) != len(all) {
				t.Errorf("version %d: %s signed by %v, want all keys", i, dns.TypeToString[typ], by)
			}
			text := func(records []dns.RR) (out []string) {
				for _, rr := range records {
					if rr.Header().Rrtype == typ {
						out = append(out, rr.String())
					}
				}
				return out
			}
			check("online", text(queryAndVerify(t, online, set, question(testOrigin, typ, 1232, false), false, all...).Answer))
			check("without DO", text(plainAnswer(t, set, typ)))
		}
	}
}

// The key records are signed again at every tick, because a parent ignores CDS records with old signatures (RFC 7344 section 6.2).
func TestSignedSinceTheLastTick(t *testing.T) {
	active, retired := generate(t, testOrigin), generate(t, testOrigin)
	z := build(t, zone.Presigned, 1, sampleRecords(t)...)
	for i := range 5 {
		at := testSigned.Add(time.Duration(i) * Tick)
		z = sign(t, newSigner(t, at, KeyState{active, Active}, KeyState{retired, Retired}), z, uint32(i+2))
		n := 0
		for r := range z.Records(testOrigin) {
			if r.Type == zone.TypeRRSIG && isKeyType(typeCovered(r.Data)) {
				n++
				if inception := time.Unix(int64(validityOf(r.Data).inception), 0); inception.Add(Backdating + Tick).Before(at) {
					t.Errorf("the signature of type %d begins at %s, want it renewed at %s", typeCovered(r.Data), inception, at)
				}
			}
		}
		if n != 6 {
			t.Errorf("%d signatures, want those of two keys for three sets", n)
		}
	}
}

// plainAnswer queries the zone's origin without the DNSSEC OK bit and returns the answer section.
func plainAnswer(t *testing.T, set *zone.Set, typ uint16) []dns.RR {
	t.Helper()
	query, err := new(dns.Msg).SetQuestion(testOrigin, typ).Pack()
	if err != nil {
		t.Fatal(err)
	}
	var q zone.Query
	zone.Parse(query, &q)
	octets, _ := set.Answer(nil, &q, &zone.Reply{Max: zone.MaxMessage})
	answer := new(dns.Msg)
	if err := answer.Unpack(octets); err != nil {
		t.Fatal(err)
	}
	return answer.Answer
}

// TestScanningParent models a parent zone that polls for CDS records, possibly from lagging servers, and applies them immediately.
// Resolvers must be able to validate throughout the rollover, provided that the new key is activated only after the parent has its DS
// record.
func TestScanningParent(t *testing.T) {
	table := newRollover(t).validateAll(t)
	rapid.Check(t, func(t *rapid.T) {
		seconds := func(name string, low, high int) time.Duration {
			return time.Duration(rapid.IntRange(low, high).Draw(t, name)) * time.Second
		}
		timing := Timing{TTL: seconds("ttl", 1, 100), DS: seconds("ds", 1, 400), Propagation: seconds("propagation", 1, 50)}
		// Draw the times at which the zone changes its keys and the parent changes its DS records.
		publish := 1000 * time.Second
		addNewDS := publish + seconds("join", 0, 300)
		activate := max(publish+timing.Publish(), addNewDS) + seconds("activate", 0, 20)
		dropOldDS := activate + seconds("drop", 0, 600)
		remove := activate + timing.Retire() + seconds("remove", 0, 20)
		// Draw a time near one of the steps, and the versions that a resolver may have cached at that time.
		now := rapid.SampledFrom([]time.Duration{publish, addNewDS, activate, dropOldDS, remove}).Draw(t, "step") + seconds("now", -10, 600)
		ago := func(name string, ttl, late time.Duration) time.Duration {
			return now - seconds(name, 0, int((ttl+late)/time.Second)-1)
		}
		ds := requestedDS[stepsPassed(ago("ds seen", timing.DS, 0), addNewDS, dropOldDS)]
		keyset := stepsPassed(ago("keys seen", timing.TTL, timing.Propagation), publish, activate, remove)
		data := stepsPassed(ago("data seen", timing.TTL, timing.Propagation), publish, activate, remove)
		if !table[ds][keyset][data] {
			t.Fatalf("at %v a resolver with DS set %v, keys of version %d and data of version %d does not validate", now, parentSets[ds], keyset, data)
		}
	})
}
