package repo

import (
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_REPOSITORIES, Covers: []string{"repository", "archives"}, Observe: observe, Expiries: expiries,
	Wanted: func(s *desired.State) bool { return len(s.Pool.GetRepositories()) > 0 },
}}

// aptResultPath holds the errors of the last apt update. agent/resource/internal/packager writes it.
const aptResultPath = "/var/lib/provisionr-agent/apt-answer"

// observe reports the result of apt's last update of all sources. It also checks that apt kept each repository's lists, which
// shows that their signatures were valid.
func observe(p *prove.Round) prove.Verdict {
	if p.State.Pool.GetPackageLock() != nil {
		return observeLocked(p)
	}
	const expected = "apt reads every source"
	if _, err := p.Host.ReadFile("/var/lib/dpkg/status"); errors.Is(err, fs.ErrNotExist) {
		return prove.Nothing
	}
	answer, err := p.Host.ReadFile(aptResultPath)
	if err != nil {
		return prove.Unprovable(expected, "apt has not been asked yet", "wait for the agent's next run")
	}
	if refusal := strings.TrimSpace(string(answer)); refusal != "" {
		return prove.Failed(expected, refusal, "correct the source that it names; see with: apt-get update")
	}
	var wrong []string
	for _, r := range p.State.Pool.GetRepositories() {
		kept := releaseFiles(p, r)
		for _, suite := range r.Suites {
			place := strings.TrimPrefix(suite, "/")
			if !strings.HasSuffix(suite, "/") {
				place = "dists/" + suite + "/"
			}
			if !slices.ContainsFunc(kept, func(name string) bool { return strings.Contains(name, "_"+listName.Replace(place)) }) {
				wrong = append(wrong, r.Name+": apt has read nothing of suite "+suite)
			}
		}
	}
	return warnOfOutage(p, prove.Mismatch(expected, wrong, prove.Repairs))
}

// releaseFiles returns a repository's release files in apt's lists directory. Their names start with the URI, without scheme and user.
func releaseFiles(p *prove.Round, r *agentv1.Repository) []string {
	root, err := p.Host.Open()
	if err != nil {
		return nil
	}
	defer root.Close()
	entries, err := fs.ReadDir(root.FS(), "var/lib/apt/lists")
	if err != nil {
		return nil
	}
	var names []string
	for _, uri := range r.Uris {
		_, place, _ := strings.Cut(strings.TrimSuffix(uri, "/"), ":")
		place = strings.TrimPrefix(place, "//")
		if user, rest, ok := strings.Cut(place, "@"); ok && !strings.Contains(user, "/") {
			place = rest
		}
		prefix := listName.Replace(place) + "_"
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), prefix) && strings.HasSuffix(e.Name(), "Release") {
				names = append(names, e.Name())
			}
		}
	}
	return names
}

// listName escapes a URI as apt does in file names.
var listName = strings.NewReplacer("/", "_", "_", "%5f", "~", "%7e")
