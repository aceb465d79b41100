package pkg

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	ledgerPath = conffile.StateDir + "/packages.json"
	maxLedger  = 4 << 20
)

// packageNotes is the agent's persistent record of facts about packages that the package manager does not track.
type packageNotes struct {
	// Holds lists the apt holds (or dnf exclusions) that the agent added.
	Holds []string `json:"holds,omitempty"`
	// Kept lists all apt holds from before the current transaction, so that they can be restored if dpkg drops them.
	Kept []string `json:"kept,omitempty"`
	// Origins maps a package's name to its repository and version, as "REPOSITORY@HASH=VERSION".
	Origins map[string]string `json:"origins,omitempty"`
	// Lock tracks the dependencies that the pool's package lock installed. Copies of the notes share its slices and map, so those must
	// be replaced and never modified in place.
	Lock lockRecord `json:"lock,omitzero"`
}

// notesCache keeps the packageNotes in memory, which is safe because only the package resource writes their file.
type notesCache struct {
	host *host.Host
	last *packageNotes
}

func (l *notesCache) read() (*packageNotes, error) {
	if l.last != nil {
		return l.last, nil
	}
	n := &packageNotes{}
	// Corrupt notes are rebuilt.
	if err := conffile.LoadJSON(l.host, ledgerPath, maxLedger, n); err != nil {
		return nil, err
	}
	l.last = n
	return n, nil
}

// updateNotes applies f to a copy of the notes and stores it.
func (p *packages) updateNotes(f func(*packageNotes)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	old, err := p.notesCache.read()
	if err != nil {
		return err
	}
	n := &packageNotes{Holds: slices.Clone(old.Holds), Kept: slices.Clone(old.Kept), Origins: maps.Clone(old.Origins), Lock: old.Lock}
	if n.Origins == nil {
		n.Origins = make(map[string]string)
	}
	f(n)
	if err := conffile.SaveJSON(p.host, ledgerPath, n); err != nil {
		return err
	}
	p.notesCache.last = n
	return nil
}

// origin identifies a version and its repository's definition, so that redefining the repository forces a new check.
func (p *packages) origin(repository, version string) string {
	r := p.repositories[repository]
	sum := sha256.Sum256(fmt.Append(nil, r.GetUris(), r.GetSuites(), r.GetComponents(), r.GetSignedBy(), r.GetSignedByUrl(), r.GetSignedBySha256()))
	return repository + "@" + hex.EncodeToString(sum[:6]) + "=" + version
}

// chooseVersions picks versions for packages tied to a repository. An installed version is kept if the repository offers it.
func (p *packages) chooseVersions(ctx context.Context, c *change) error {
	if len(c.from) == 0 {
		return nil
	}
	in, _, err := p.state(ctx)
	if err != nil {
		return err
	}
	for _, repository := range slices.Sorted(maps.Keys(p.repositories)) {
		var names []string
		for name, r := range c.from {
			if r == repository {
				names = append(names, name)
			}
		}
		if len(names) == 0 {
			continue
		}
		slices.Sort(names)
		offers, err := p.manager.offers(ctx, p.repositories[repository], names)
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := p.chooseVersion(c, in, name, repository, offers[name]); err != nil {
				return err
			}
		}
	}
	for name, repository := range c.from {
		if p.repositories[repository] == nil {
			return errs.New(errs.Invalid, "cannot install %s: the pool has no repository %s", name, repository)
		}
	}
	return nil
}

// chooseVersion picks the version of one package from those offered.
func (p *packages) chooseVersion(c *change, in *installed, name, repository string, offers []string) error {
	at := slices.IndexFunc(c.install, func(t target) bool { return t.name == name })
	if at < 0 {
		have := in.versions[name]
		if slices.ContainsFunc(offers, func(v string) bool { return p.manager.matches(v, have) }) {
			return nil
		}
		listed := p.want[slices.IndexFunc(p.want, func(w *agentv1.Package) bool { return w.Name == name })]
		at = len(c.install)
		c.install = append(c.install, target{name: name, version: listed.Version, repository: repository, have: have})
		c.recordIfHeld(in, name)
	}
	want := c.install[at].version
	found := slices.IndexFunc(offers, func(v string) bool { return want == "" || p.manager.matches(want, v) })
	if found < 0 {
		return errs.New(errs.NotFound, "cannot install %s: repository %s does not have it", describePackage(name, want, ""), repository).
			WithHint("it has these versions: %v", offers)
	}
	c.install[at].version = offers[found]
	return nil
}

// recordOrigins records each package's repository and the holds that are about to be added.
func (p *packages) recordOrigins(ctx context.Context, c *change) error {
	if len(c.from)+len(c.hold) == 0 {
		return nil
	}
	in, _, err := p.state(ctx)
	if err != nil {
		return err
	}
	return p.updateNotes(func(n *packageNotes) {
		for name, repository := range c.from {
			n.Origins[name] = p.origin(repository, in.versions[name])
		}
		for _, name := range c.hold {
			if !slices.Contains(n.Holds, name) {
				n.Holds = append(n.Holds, name)
			}
		}
	})
}
