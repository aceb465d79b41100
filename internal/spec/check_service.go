package spec

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/internal/tmpl"
	"github.com/provisionr/provisionr/internal/tmpl/sites"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// UnitName completes the name of a systemd unit: nginx is nginx.service.
func UnitName(name string) string {
	switch path.Ext(name) {
	case ".service", ".socket", ".timer", ".path", ".mount", ".target", ".automount", ".swap", ".slice":
		return name
	}
	return name + ".service"
}

func checkServices(d *document, spec *provisionrv1.PoolSpec) {
	services := spec.Services
	d.unique("spec.services", len(services), func(i int) (string, string) {
		if services[i].Name == "" {
			return "name", ""
		}
		return "name", UnitName(services[i].Name)
	})
	restarts := restartSources(spec, CertificateFiles(spec)...)
	for i, s := range services {
		p := at("spec.services", i)
		if UnitName(s.Name) == "provisionr-agent.service" {
			d.complain(join(p, "name"), "", "the agent cannot be managed as a pool service")
		}
		checkUnit(d, p, s)
		checkStartup(d, p, s, spec)
		restarts.checkAll(d, join(p, "restartOn"), s.RestartOn)
		restarts.checkAll(d, join(p, "reloadOn"), s.ReloadOn)
		if len(s.ReloadOn) > 0 && strings.Contains(UnitName(s.Name), "@.") {
			d.complain(join(p, "reloadOn"), "give it to each instance", "a template unit cannot be reloaded")
		}
		if s.Confirm != "" && len(s.ReloadOn) == 0 {
			d.complain(join(p, "confirm"), "add reloadOn, or put the command into checks", "would never run: it follows a reload")
		}
	}
	for _, site := range sites.Templates(spec) {
		if site.Kind == "service" && !strings.HasSuffix(site.Path, ".validate") && len(tmpl.Secrets(site.Text)) > 0 {
			d.complain(site.Path, "put it in a file of this pool, and read that, for example with EnvironmentFile= or LoadCredential=",
				"cannot hold a secret, because every account can read units and the arguments of commands")
		}
	}
}

// CertificateFiles returns the files that a pool's certificates yield, with only their paths.
func CertificateFiles(spec *provisionrv1.PoolSpec) (files []*provisionrv1.File) {
	for _, c := range spec.GetCertificates() {
		for _, file := range pki.ServiceFiles(c.GetPath()) {
			files = append(files, &provisionrv1.File{Path: file})
		}
	}
	return files
}

// sources are the paths that a service's restartOn and reloadOn can name.
type sources struct {
	// files are the pool's files. downloads holds the paths of its downloads.
	files     []string
	downloads map[string]bool
	// followed are the files whose changes the agent sees, sorted. unfollowed says why it does not see those of the others.
	followed   []string
	unfollowed map[string]string
}

func restartSources(spec *provisionrv1.PoolSpec, more ...*provisionrv1.File) *sources {
	s := &sources{downloads: map[string]bool{}, unfollowed: map[string]string{}}
	for _, f := range slices.Concat(spec.Files, more) {
		switch {
		case f.Absent && !IsPart(f):
			continue
		case f.IfMissing:
			s.unfollowed[f.Path] = "has ifMissing, so its changes are its program's own"
		case f.Directory:
			s.unfollowed[f.Path] = "is a directory in which this pool has no files"
		case path.IsAbs(f.Link) || strings.HasPrefix(path.Clean(f.Link), ".."):
			s.unfollowed[f.Path] = "is a link out of its directory, which is not followed"
		default:
			s.followed = append(s.followed, f.Path)
		}
		s.files = append(s.files, f.Path)
	}
	slices.Sort(s.followed)
	for _, v := range spec.Downloads {
		s.downloads[v.Path] = true
	}
	return s
}

// checkAll checks the list of paths at p.
func (s *sources) checkAll(d *document, p string, files []string) {
	d.unique(p, len(files), func(i int) (string, string) { return "", files[i] })
	for i, file := range files {
		s.check(d, at(p, i), file)
	}
}

// check checks the entry at p.
func (s *sources) check(d *document, p, file string) {
	_, followed := slices.BinarySearch(s.followed, file)
	within := strings.TrimSuffix(file, "/") + "/"
	next, _ := slices.BinarySearch(s.followed, within)
	holdsFollowed := next < len(s.followed) && strings.HasPrefix(s.followed[next], within)
	switch {
	case followed, holdsFollowed, s.downloads[file]:
	case s.unfollowed[file] != "":
		d.complain(p, "name the files that the service reads", "%s %s", show(file), s.unfollowed[file])
	default:
		hint := "declare it in spec.files"
		if d.left.searches++; d.left.searches <= maxSearches {
			hint = cmp.Or(didYouMean(file, s.files), hint)
		}
		d.complain(p, hint, "%s is not a file of this pool", show(file))
	}
}

// checkUnit checks a unit's definition and its consistency with the desired state.
func checkUnit(d *document, p string, s *provisionrv1.Service) {
	if s.Masked {
		switch {
		case s.State != "stopped":
			d.complain(join(p, "masked"), "write state: stopped", "a masked unit cannot run")
		case s.GetEnabled():
			d.complain(join(p, "enabled"), "remove enabled or masked", "a masked unit cannot be enabled")
		case s.Content != nil || s.Override != nil:
			d.complain(join(p, "masked"), "remove masked, or content and override", "a masked unit has no content")
		}
	}
	if s.Content != nil && s.Override != nil {
		d.complain(join(p, "override"), "move the settings into content", "cannot be combined with content")
	}
	for _, text := range []struct {
		field string
		is    *string
	}{{"content", s.Content}, {"override", s.Override}} {
		if text.is == nil {
			continue
		}
		first := ""
		for line := range strings.Lines(*text.is) {
			if first = strings.TrimSpace(line); first != "" && first[0] != '#' && first[0] != ';' {
				break
			}
		}
		switch {
		case strings.ContainsRune(*text.is, 0):
			d.complain(join(p, text.field), "", "contains a NUL character")
		case s.Render && strings.HasPrefix(first, "{{"):
		case !strings.HasPrefix(first, "["):
			d.complain(join(p, text.field), "begin with a section, for example [Service]", "is not a systemd unit file")
		}
	}
}
