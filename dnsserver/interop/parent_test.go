//go:build machine

package interop

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/provisionr/provisionr/dnsserver/dnssec"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// parentTypes are the record types that a parent zone polls to update its DS records (RFC 7344).
var parentTypes = []uint16{dns.TypeDNSKEY, dns.TypeCDS, dns.TypeCDNSKEY}

// TestParent runs dnssec-cds, BIND's tool for parent zones, at each step of a key rollover, for a presigned and an online-signed zone.
// The tool must derive the expected DS records from our CDS records.
func TestParent(t *testing.T) {
	for origin, child := range map[string]func(*testing.T, []dnssec.KeyState) string{signedOrigin: presignedChild, onlineOrigin: onlineChild} {
		first, second := newKey(t, origin), newKey(t, origin)
		parentKeys := []*dnssec.Key{first}
		for _, step := range []struct {
			keys  []dnssec.KeyState
			wants []*dnssec.Key
		}{
			{[]dnssec.KeyState{{Key: first, State: dnssec.Active}}, []*dnssec.Key{first}},
			{[]dnssec.KeyState{{Key: first, State: dnssec.Active}, {Key: second, State: dnssec.Published}}, []*dnssec.Key{first, second}},
			{[]dnssec.KeyState{{Key: first, State: dnssec.Retired}, {Key: second, State: dnssec.Active}}, []*dnssec.Key{second}},
			{[]dnssec.KeyState{{Key: second, State: dnssec.Active}}, []*dnssec.Key{second}},
		} {
			dir := t.TempDir()
			present := writeFile(t, dir, "present", strings.Join(dsTexts(parentKeys), "\n")+"\n")
			// dnssec-cds rejects signatures that are older than the file with the current DS records, so backdate the file.
			before := time.Now().Add(-2 * time.Hour)
			if err := os.Chtimes(present, before, before); err != nil {
				t.Fatal(err)
			}
			file := writeFile(t, dir, "child", child(t, step.keys))
			out, err := runTool(t, "dnssec-cds", "-a", "SHA-256", "-f", file, "-d", present, strings.TrimSuffix(origin, "."))
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			if got, want := sortedDSData(t, strings.Split(out, "\n")), sortedDSData(t, dsTexts(step.wants)); !slices.Equal(got, want) {
				t.Errorf("dnssec-cds produced\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
			parentKeys = step.wants
		}
		// The tool must reject CDS records signed by a key that the parent does not know.
		file := writeFile(t, t.TempDir(), "child", child(t, []dnssec.KeyState{{Key: second, State: dnssec.Active}}))
		unrelatedDS := writeFile(t, t.TempDir(), "present", newKey(t, origin).DSText()+"\n")
		if out, err := runTool(t, "dnssec-cds", "-f", file, "-d", unrelatedDS, "-s", "-7200", strings.TrimSuffix(origin, ".")); err == nil {
			t.Errorf("dnssec-cds accepted records signed by an unknown key\n%s", out)
		}
	}
}

func dsTexts(keys []*dnssec.Key) (texts []string) {
	for _, k := range keys {
		texts = append(texts, k.DSText())
	}
	return texts
}

// sortedDSData parses DS records and returns their data, sorted.
func sortedDSData(t *testing.T, lines []string) (out []string) {
	t.Helper()
	for _, line := range lines {
		rr, err := dns.NewRR(line)
		if err != nil {
			t.Fatal(err)
		}
		if rr != nil {
			out = append(out, strings.TrimPrefix(rr.String(), rr.Header().String()))
		}
	}
	slices.Sort(out)
	return out
}

// presignedChild returns the key records of a presigned zone and their signatures, in zone file format.
func presignedChild(t *testing.T, keys []dnssec.KeyState) string {
	t.Helper()
	s, err := dnssec.New(dnssec.Config{Keys: keys, Signed: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	z := presign(t, s, build(t, signedOrigin, zone.Presigned, nil))
	var text strings.Builder
	for r := range z.Records(signedOrigin) {
		rr := toRR(t, r)
		typ := rr.Header().Rrtype
		if sig, ok := rr.(*dns.RRSIG); ok {
			typ = sig.TypeCovered
		}
		if slices.Contains(parentTypes, typ) {
			text.WriteString(rr.String() + "\n")
		}
	}
	return text.String()
}

// onlineChild queries a server for the key records of an online-signed zone, and returns them and their signatures in zone file format.
func onlineChild(t *testing.T, keys []dnssec.KeyState) string {
	t.Helper()
	p := serve(t, []*zone.Zone{build(t, onlineOrigin, zone.Online, dnssec.KeyRecords(onlineOrigin, keys))}, nil)
	if err := p.online.SetKeys(keys); err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	for _, typ := range parentTypes {
		m := new(dns.Msg).SetQuestion(onlineOrigin, typ).SetEdns0(1232, true)
		answer, _, err := new(dns.Client).ExchangeContext(t.Context(), m, p.addr.String())
		if err != nil {
			t.Fatal(err)
		}
		for _, rr := range answer.Answer {
			text.WriteString(rr.String() + "\n")
		}
	}
	return text.String()
}
