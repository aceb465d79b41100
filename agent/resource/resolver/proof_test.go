package resolver

import (
	"errors"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Programs ask systemd-resolved, whose servers are 10.9.9.1 and 10.9.9.2. Each case overrides the answers to "SERVER NAME".
func TestProofAsksEachServerAndDomain(t *testing.T) {
	const own = "/etc/systemd/resolved.conf.d/site.conf"
	known, unknown, silent := provetest.Answer{}, provetest.Answer{Err: prove.ErrNoSuchName}, provetest.Answer{Err: prove.ErrSilent}
	refused := provetest.Answer{Err: errors.New("REFUSED")}
	type answers = map[string]provetest.Answer
	for name, c := range map[string]struct {
		// settings is the content of the pool's own file.
		settings string
		answers  answers
		want     string
	}{
		"all well":                 {"Domains=corp", nil, "PROVEN programs and DNS say the same; name servers asked: 10.9.9.1, 10.9.9.2; domains asked: corp"},
		"second dead":              {"", answers{"10.9.9.2:53 ": silent}, "FAILED no answer from the name server 10.9.9.2"},
		"all dead":                 {"", answers{"10.9.9.1:53 ": silent, "10.9.9.2:53 ": silent}, "UNPROVABLE no name server for outside names answers"},
		"second refuses":           {"", answers{"10.9.9.2:53 ": refused}, "UNPROVABLE the name server 10.9.9.2 answers only with errors"},
		"second serves one domain": {"", answers{"10.9.9.2:53 ": refused, "10.9.9.2:53 corp": known}, "PROVEN"},
		"domain at the second":     {"", answers{"127.0.0.53:53 corp": unknown, "10.9.9.2:53 corp": known}, "FAILED the name server 10.9.9.2 knows the domain corp"},
		"domain at another port": {"DNS=127.0.0.1:8600\nDomains=~consul", answers{"127.0.0.1:8600 consul": known},
			"FAILED the name server 127.0.0.1:8600 knows the domain consul"},
		"routed nowhere":           {"Domains=~vpn", nil, "FAILED no name server answers for the domain vpn"},
		"the pool's is unknown":    {"Domains=corp", answers{"127.0.0.53:53 corp": unknown}, "UNPROVABLE no name server knows the domain corp"},
		"the network's is unknown": {"", answers{"127.0.0.53:53 corp": unknown}, "PROVEN"},
		"server overridden":        {"DNS=10.9.9.3", nil, "FAILED the name server 10.9.9.3 of " + own + " is not in use"},
		"domain overridden":        {"Domains=shop", nil, "FAILED the domain shop of " + own + " is not searched"},
		"only over TLS":            {"DNSOverTLS=yes", answers{"10.9.9.2:53 ": silent}, "PROVEN"},
	} {
		w, s := provetest.New(t, proof), provetest.State()
		w.Write(t, confPath, "nameserver 127.0.0.53\nsearch corp\n")
		w.Write(t, uplinkPath, "nameserver 127.0.0.62\nnameserver 10.9.9.1\nnameserver 10.9.9.2\n")
		w.Write(t, own, c.settings)
		s.Pool.Files = []*agentv1.File{{Path: own}}
		w.DNS = answers{"10.9.9.1:53 ": known, "10.9.9.2:53 ": known, "127.0.0.53:53 corp": known}
		for key, answer := range c.answers {
			w.DNS[key] = answer
		}
		expectProof(t, name, w, s, c.want)
	}
}

func TestProofOfAMachineWithoutPeersAsksForTheClustersDomain(t *testing.T) {
	w, s := provetest.New(t, proof), provetest.State()
	s.Members, s.Machine.Zones = nil, []string{"example.internal"}
	w.DNS["127.0.0.62:53 example.internal"] = provetest.Answer{}
	expectProof(t, "bypassed", w, s, "FAILED programs do not ask the cluster for example.internal")
}

// expectProof also checks that a failure is only a warning.
func expectProof(t *testing.T, name string, w *provetest.World, s *desired.State, want string) {
	t.Helper()
	p := w.Own(t.Context(), s)[0]
	got := strings.TrimPrefix(p.State.String(), "PROOF_STATE_") + " " + p.Found
	if warns := p.Failure.GetKind() == agentv1.FailureKind_FAILURE_KIND_ENDPOINT; !strings.HasPrefix(got, want) || warns != strings.HasPrefix(want, "FAILED") {
		t.Errorf("%s: got %q and %v, want %q", name, got, p.Failure, want)
	}
}
