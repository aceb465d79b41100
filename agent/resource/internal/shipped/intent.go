package shipped

import (
	"errors"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// intent knows which paths are meant to differ from their packages.
type intent struct {
	host       *host.Host
	excluded   func(name string) bool
	diversions []Diversion
	// places are the paths that the manifest fills or removes, with all that is below them.
	places []string
}

func (w *Watch) readIntent() (*intent, error) {
	excluded, excludedErr := exclusions(w.host)
	diversions, err := Diversions(w.host)
	in := &intent{host: w.host, excluded: excluded, diversions: diversions}
	for _, f := range w.pool.GetFiles() {
		if !f.GetDirectory() {
			in.places = append(in.places, w.host.Resolve(f.Path))
		}
	}
	for _, d := range w.pool.GetDownloads() {
		in.places = append(in.places, w.host.Resolve(d.Path))
	}
	for _, f := range w.pool.GetFilesystems() {
		in.places = append(in.places, w.host.Resolve(f.Path))
	}
	return in, errors.Join(excludedErr, err)
}

func (in *intent) diverted(name string) bool {
	return slices.ContainsFunc(in.diversions, func(d Diversion) bool { return d.From == name })
}

// managed includes a file that has left the manifest and has yet to get its original back.
func (in *intent) managed(name string) bool {
	covered := func(name string) bool {
		return slices.ContainsFunc(in.places, func(place string) bool { return strings.HasPrefix(name+"/", place+"/") })
	}
	return covered(name) || covered(in.host.Resolve(name)) || conffile.Kept(in.host, name)
}
