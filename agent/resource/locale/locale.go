package locale

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/distro"
)

const (
	debianPath    = "/etc/default/locale"
	systemdPath   = "/etc/locale.conf"
	localeDir     = "/usr/lib/locale"
	archiveName   = "locale-archive"
	genPath       = "/etc/locale.gen"
	supportedPath = "/usr/share/i18n/SUPPORTED"
	// maxGen bounds the lists of locales.
	maxGen = 1 << 20
	// genTimeout bounds locale-gen: a locale takes some seconds, on a slow machine a minute.
	genTimeout = 10 * time.Minute
)

// Kind registers the package with the agent.
var Kind = resource.Kind{
	Name: "locale", Field: "locale", BeforeServices: true,
	New: New, Adopt: Adopt, Validate: validate, Proofs: proofs,
}

func validate(s *desired.State, v *desired.Validator) {
	name := s.Pool.Locale
	v.Require(name == "" || (desired.AlphanumericOr("_-.@")(name) && name[0] != '.'), "locale %q", name)
}

// New returns a resource that sets the locale or restores the original.
func New(s *desired.State, h *host.Host) []converge.Resource {
	name := s.Pool.GetLocale()
	if name == "" {
		return []converge.Resource{&langRestorer{h}}
	}
	return []converge.Resource{&locale{host: h, name: name, distribution: s.Machine.GetOs().GetDistribution()}}
}

// locale is the resource that generates a locale and sets LANG to it.
type locale struct {
	host               *host.Host
	name, distribution string
}

// Name implements converge.Resource.
func (r *locale) Name() string { return "locale/" + r.name }

// Traits implements converge.Resource. A package provides the locale sources. The pool's other packages come later.
func (r *locale) Traits() converge.Traits {
	return converge.Traits{After: []string{"package/locale"}, Triggers: resource.OnFiles(r.path())}
}

// path returns the file that the system reads the locale from. On newer Debian releases, debianPath is a link to systemdPath.
func (r *locale) path() string {
	if !distro.UsesDnf(r.distribution) && !conffile.IsLink(r.host, debianPath) {
		return debianPath
	}
	return systemdPath
}

// files returns the desired locale files. systemd prefers its own file to Debian's, so a LANG that is already there is replaced too.
func (r *locale) files() ([]conffile.File, error) {
	paths := []string{r.path()}
	other, err := conffile.ReadOptional(r.host, systemdPath, maxGen)
	lang, _ := splitLang(other)
	systemdSetsLang := err == nil && lang != ""
	if systemdSetsLang && r.path() != systemdPath && !conffile.IsLink(r.host, systemdPath) {
		paths = append(paths, systemdPath)
	}
	files := make([]conffile.File, len(paths))
	for i, path := range paths {
		if files[i], err = withLang(r.host, path, "LANG="+r.name+"\n"); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// withLang returns the file with its LANG lines replaced. Other settings, such as LC_TIME, are kept.
func withLang(h *host.Host, path, lang string) (conffile.File, error) {
	now, err := conffile.ReadOptional(h, path, maxGen)
	if err != nil {
		return conffile.File{}, err
	}
	has, others := splitLang(now)
	if has == lang {
		return conffile.Edited(h, path, now) // Keep the existing order of the lines.
	}
	return conffile.Edited(h, path, []byte(lang+others))
}

// Check implements converge.Resource.
func (r *locale) Check(context.Context) (converge.Change, error) {
	files, err := r.files()
	if err != nil {
		return converge.Change{}, err
	}
	text, err := conffile.CheckAll(r.host, files...)
	if err != nil {
		return converge.Change{}, err
	}
	generated, err := isGenerated(r.host, r.name)
	if err == nil && !generated {
		text = textdiff.Join(text, "locale "+r.name+" is not generated")
	}
	return converge.Change{Diff: text}, err
}

// Apply implements converge.Resource. It generates the locale before selecting it.
func (r *locale) Apply(ctx context.Context) error {
	generated, err := isGenerated(r.host, r.name)
	if err != nil {
		return err
	}
	if !generated {
		if err := r.generate(ctx); err != nil {
			return err
		}
	}
	files, err := r.files()
	if err != nil {
		return err
	}
	var paths []string
	for _, f := range files {
		paths = append(paths, f.Path)
	}
	if err := conffile.Remember(r.host, savedLocalePath, paths...); err != nil {
		return err
	}
	for i := range files {
		err = errors.Join(err, conffile.Apply(r.host, &files[i]))
	}
	// Until it is reloaded, systemd starts services with the locale of the boot.
	return errors.Join(err, r.host.Units.DaemonReload(ctx))
}

// normalize normalizes a locale's character set as glibc's _nl_normalize_codeset does: de_DE.UTF-8 becomes de_DE.utf8.
func normalize(name string) string {
	head, modifier, modified := strings.Cut(name, "@")
	head, codeset, has := strings.Cut(head, ".")
	if has {
		head += "." + strings.Map(func(r rune) rune {
			switch {
			case r >= 'A' && r <= 'Z':
				return r + 'a' - 'A'
			case r >= 'a' && r <= 'z', r >= '0' && r <= '9':
				return r
			}
			return -1
		}, codeset)
	}
	if modified {
		head += "@" + modifier
	}
	return head
}

// isGenerated reports whether programs can use a locale.
func isGenerated(h *host.Host, locale string) (bool, error) {
	name := normalize(locale)
	// These locales come with glibc and need not be generated.
	if name == "C" || name == "POSIX" || name == "C.utf8" {
		return true, nil
	}
	if conffile.Exists(h, localeDir+"/"+name) || conffile.Exists(h, localeDir+"/"+locale) {
		return true, nil
	}
	f, err := conffile.Open(h, localeDir+"/"+archiveName)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	return archiveContains(f, name)
}

// generate compiles the locale from the distribution's sources.
func (r *locale) generate(ctx context.Context) error {
	supported, err := conffile.Read(r.host, supportedPath, maxGen)
	if err != nil {
		language, _, _ := strings.Cut(r.name, "_")
		return errs.New(errs.NotFound, "cannot generate locale %s: %w", r.name, err).
			WithHint("list the package that provides it under packages: locales on Debian and Ubuntu, glibc-langpack-%s elsewhere", language)
	}
	line := supportedEntry(supported, r.name)
	if line == "" {
		return errs.New(errs.NotFound, "cannot generate locale %s: the system has no such locale", r.name).WithHint("see %s on the machine", supportedPath)
	}
	now, err := conffile.ReadOptional(r.host, genPath, maxGen)
	if err != nil {
		return err
	}
	if err := conffile.Apply(r.host, &conffile.File{Path: genPath, Content: conffile.WithLine(string(now), line)}); err != nil {
		return err
	}
	if _, err := command.Run(ctx, r.host, host.Command{Path: "locale-gen", Timeout: genTimeout}); err != nil {
		return errs.New(errs.Internal, "cannot generate locale %s: %w", r.name, err)
	}
	generated, err := isGenerated(r.host, r.name)
	if err == nil && !generated {
		err = errs.New(errs.Internal, "cannot generate locale %s: locale-gen did not make it", r.name)
	}
	return err
}

// supportedEntry returns a locale's line in SUPPORTED, such as "de_DE.UTF-8 UTF-8", or "". An entry such as "sr_RS@latin UTF-8" matches the name
// with or without its character set.
func supportedEntry(supported []byte, name string) string {
	for line := range strings.Lines(string(supported)) {
		f := strings.Fields(line)
		if len(f) != 2 {
			continue
		}
		whole := f[0]
		if head, modifier, modified := strings.Cut(f[0], "@"); !strings.Contains(head, ".") {
			whole = head + "." + f[1]
			if modified {
				whole += "@" + modifier
			}
		}
		if normalize(f[0]) == normalize(name) || normalize(whole) == normalize(name) {
			return f[0] + " " + f[1]
		}
	}
	return ""
}
