package pkg

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// offers reads the repository's lists directly, because apt-cache policy does not distinguish archives with the same version.
func (a *apt) offers(ctx context.Context, repository *agentv1.Repository, names []string) (map[string][]string, error) {
	if err := a.updateIfStale(ctx); err != nil {
		return nil, err
	}
	found, read := make(map[string][]string), 0
	for _, list := range listNames(repository) {
		err := a.scanList(list, names, func(name string, s stanza) { found[name] = append(found[name], s.version()) })
		if errors.Is(err, fs.ErrNotExist) {
			continue // not every URI and architecture has a list
		}
		if err != nil {
			return nil, fmt.Errorf("cannot list the packages of repository %s: %w", repository.Name, err)
		}
		read++
	}
	if read == 0 {
		return nil, errs.New(errs.NotFound, "cannot list the packages of repository %s: apt keeps no list of it in %s", repository.Name, listsDir).
			WithHint("for details, run: apt-get update; lists that apt keeps compressed (Acquire::GzipIndexes) are not read")
	}
	for _, versions := range found {
		slices.SortFunc(versions, func(x, y string) int { return compareVersions(y, x) })
	}
	return found, nil
}

// listNames returns apt's file names for a repository's lists: the URI without its scheme, with underscores for slashes.
func listNames(r *agentv1.Repository) []string {
	var names []string
	for _, uri := range r.Uris {
		_, rest, _ := strings.Cut(uri, "://")
		if at := strings.LastIndexByte(rest, '@'); at >= 0 && at < strings.IndexByte(rest+"/", '/') {
			rest = rest[at+1:]
		}
		base := strings.TrimRight(rest, "/") + "/"
		for _, suite := range r.Suites {
			if strings.HasSuffix(suite, "/") {
				names = append(names, listName(base+suite+"Packages"))
				continue
			}
			for _, component := range r.Components {
				for _, arch := range []string{debianArch(), "all"} {
					names = append(names, listName(base+"dists/"+suite+"/"+component+"/binary-"+arch+"/Packages"))
				}
			}
		}
	}
	return names
}

// listName escapes as URItoFileName of apt does.
func listName(uri string) string {
	var b strings.Builder
	for i := range len(uri) {
		switch c := uri[i]; {
		case c == '/':
			b.WriteByte('_')
		case strings.IndexByte("\\|{}[]<>\"^~_=!@#$%&*", c) >= 0 || c <= ' ' || c >= 0x7f:
			fmt.Fprintf(&b, "%%%02x", c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}
