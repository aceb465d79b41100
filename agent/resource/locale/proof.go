package locale

import (
	"cmp"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// proofs registers the check that confirms that the pool's locale is in effect on the machine.
var proofs = []prove.Proof{{
	Name: agentv1.Proof_LOCALE, Covers: []string{"locale"}, Waits: true, Observe: observe,
	Wanted: func(s *desired.State) bool { return s.Pool.GetLocale() != "" },
}}

// observe checks the system's LANG (locale.conf(5)), and that the locale has been generated.
func observe(p *prove.Round) prove.Verdict {
	want := p.State.Pool.GetLocale()
	var found string
	for _, name := range []string{"/etc/locale.conf", "/etc/default/locale"} {
		content, err := p.Host.ReadFile(name)
		if err != nil {
			continue
		}
		if lang := prove.ParseRelease(content)["LANG"]; lang != "" {
			found = lang
			break
		}
	}
	if found != want {
		return prove.Failed(want, cmp.Or(found, "none"), prove.Repairs)
	}
	switch generated, err := isGenerated(p.Host, want); {
	case err != nil:
		return prove.CannotObserve(want, err)
	case !generated:
		return prove.Failed(want, "the locale is set but was not generated", prove.Repairs)
	}
	return prove.Proven(want, want)
}
