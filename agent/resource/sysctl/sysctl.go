package sysctl

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/sysctlconf"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
)

const (
	confPath = sysctlconf.AgentFile
	procPath = "proc/sys"
	// maxValue bounds what is read of a parameter; maxMatches how many a pattern may stand for.
	maxValue   = 64 << 10
	maxMatches = 4096
	// maxWatched bounds the parameters that are watched for writes. The full check covers the rest.
	maxWatched = 256
)

// Kind registers the package with the agent.
var Kind = resource.Kind{Name: "sysctl", Field: "sysctl", BeforeServices: true, New: New, Validate: validate, Proofs: proofs}

func validate(s *desired.State, v *desired.Validator) {
	for key, value := range s.Pool.Sysctl {
		// A key becomes a path below /proc/sys.
		escapes := slices.ContainsFunc([]string{"..", "//", "./", "/."}, func(part string) bool { return strings.Contains(key, part) })
		v.Require(desired.Name("_.*/-")(key) && !escapes && desired.IsLine(value), "kernel parameter %q = %q", key, value)
	}
}

// New returns one resource for all parameters, and a failing one for each that a container cannot set.
func New(s *desired.State, h *host.Host) []converge.Resource {
	r := &parameters{host: h}
	var list []converge.Resource
	for _, name := range slices.Sorted(maps.Keys(s.Pool.GetSysctl())) {
		// A container shares its host's kernel, and may set only the parameters of its own network namespace.
		if p := (parameter{name, s.Pool.Sysctl[name]}); s.Machine.GetSharedKernel() && !strings.HasPrefix(p.path()+"/", "net/") {
			list = append(list, resource.NeedsOwnKernel("sysctl/"+name, "sysctl."+name))
		} else {
			r.want = append(r.want, p)
		}
	}
	r.file = conffile.File{Path: confPath, Content: render(r.want), Absent: len(r.want) == 0}
	return append(list, r)
}

// parameter is a desired setting. Its name may be a path.Match pattern.
type parameter struct{ name, value string }

// path returns the file below /proc/sys. Dots and slashes are swapped, unless the first separator is a slash (sysctl.d(5)).
func (p parameter) path() string {
	if i := strings.IndexAny(p.name, "./"); i >= 0 && p.name[i] == '/' {
		return path.Clean(p.name)
	}
	return path.Clean(strings.Map(func(r rune) rune {
		switch r {
		case '.':
			return '/'
		case '/':
			return '.'
		}
		return r
	}, p.name))
}

func (p parameter) isPattern() bool { return strings.ContainsAny(p.path(), "*?[") }

func render(want []parameter) []byte {
	var b bytes.Buffer
	b.WriteString("# Managed by provisionr-agent.\n")
	for _, p := range want {
		b.WriteString(p.name + " = " + p.value + "\n")
	}
	return b.Bytes()
}

// parameters is the resource that sets all of the pool's kernel parameters, in the running kernel and in confPath.
type parameters struct {
	host *host.Host
	want []parameter
	file conffile.File
}

// Name implements converge.Resource.
func (r *parameters) Name() string { return "sysctl/all" }

// Traits implements converge.Resource. Modules bring parameters, and packages bring files of the same name.
func (r *parameters) Traits() converge.Traits {
	return converge.Traits{After: []string{"package", "module"}, Triggers: r.triggers()}
}

func (r *parameters) triggers() []converge.Trigger {
	triggers := []converge.Trigger{{Kind: converge.OnFile, Name: confPath}}
	// Check reports any error.
	_ = r.eachLiveValue(func(_ *os.Root, _ parameter, file, _ string, _ error) error {
		if len(triggers) <= maxWatched {
			triggers = append(triggers, converge.Trigger{Kind: converge.OnFile, Name: path.Join("/", procPath, file)})
		}
		return nil
	})
	return triggers
}

// Check implements converge.Resource.
func (r *parameters) Check(context.Context) (converge.Change, error) {
	text, err := conffile.Check(r.host, &r.file)
	if err != nil {
		return converge.Change{}, err
	}
	diffs, part := []string{text}, ""
	err = r.eachLiveValue(func(_ *os.Root, p parameter, file, now string, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			diffs = append(diffs, p.name+": the kernel has no such parameter")
		case err != nil:
			return err
		case !sameValue(now, p.value):
			part = cmp.Or(part, file) // A pattern also matches interfaces that appear later.
			diffs = append(diffs, file+":\n-"+now+"\n+"+p.value)
		}
		return nil
	})
	return converge.Change{Diff: textdiff.Join(diffs...), Part: part}, err
}

// Apply implements converge.Resource. It records the original values first. A failing parameter does not block the others.
func (r *parameters) Apply(context.Context) error {
	saved := make(map[string]savedValue)
	err := conffile.LoadJSON(r.host, originalsPath, maxMatches*maxValue, &saved)
	if err != nil {
		return err
	}
	var failed error
	listed := make(map[string]bool)
	differ := make(map[string]parameter)
	err = r.eachLiveValue(func(_ *os.Root, p parameter, file, now string, err error) error {
		listed[file] = true
		switch {
		case errors.Is(err, fs.ErrNotExist):
			failed = errors.Join(failed, errs.New(errs.NotFound, "cannot set %s: the kernel has no such parameter", p.name).
				WithHint("correct the name, or list the module that provides it under modules"))
		case err != nil:
			return err
		case !sameValue(now, p.value):
			// Save the original value only before the first change, so that it can be restored when the parameter leaves the manifest.
			was, ok := saved[file]
			if !ok {
				was.Was = now
			}
			saved[file], differ[file] = savedValue{was.Was, p.value}, p
		}
		return nil
	})
	if err != nil {
		return errors.Join(failed, err)
	}
	failed = errors.Join(failed, r.restore(saved, listed))
	if err := conffile.SaveJSON(r.host, originalsPath, saved); err != nil {
		return errors.Join(failed, err)
	}
	// The file is the record of pending work, so it changes only after the removed settings were restored.
	if err := conffile.Apply(r.host, &r.file); err != nil {
		return errors.Join(failed, err)
	}
	// Set the values in a second pass, after the originals are safely stored.
	err = r.eachLiveValue(func(sys *os.Root, p parameter, file, now string, err error) error {
		if d, ok := differ[file]; ok && d.name == p.name && err == nil {
			failed = errors.Join(failed, set(sys, p, file))
		}
		return nil
	})
	return errors.Join(failed, err)
}

func set(sys *os.Root, p parameter, file string) error {
	f, err := sys.OpenFile(file, os.O_WRONLY|os.O_TRUNC, 0)
	if err == nil {
		_, err = f.WriteString(p.value)
		err = errors.Join(err, f.Close())
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EROFS):
		return errs.New(errs.Unsupported, "cannot set %s: /proc/sys is read-only on this machine", p.name).
			WithHint("set it on the host, or use provider qemu")
	}
	return errs.New(errs.Invalid, "cannot set %s to %q: %w", p.name, p.value, err)
}

// eachLiveValue calls f for each file in /proc/sys that a desired parameter matches, with its current value or read error.
func (r *parameters) eachLiveValue(f func(sys *os.Root, p parameter, file, now string, err error) error) error {
	if len(r.want) == 0 {
		return nil
	}
	root, err := r.host.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	sys, err := root.OpenRoot(procPath)
	if err != nil {
		return errs.New(errs.Internal, "cannot read kernel parameters: %w", err)
	}
	defer sys.Close()
	for _, p := range r.want {
		files, err := expand(sys, p)
		if err != nil {
			return err
		}
		if p.isPattern() {
			// An exact name overrides patterns (sysctl.d(5)).
			files = slices.DeleteFunc(files, func(file string) bool {
				return slices.ContainsFunc(r.want, func(o parameter) bool { return o.path() == file })
			})
		}
		for _, file := range files {
			now, err := sys.ReadFile(file)
			if len(now) > maxValue {
				err = errs.New(errs.Internal, "cannot read %s: more than %d bytes", p.name, maxValue)
			}
			if err := f(sys, p, file, string(bytes.TrimSpace(now)), err); err != nil {
				return errs.New(errs.Internal, "cannot read kernel parameter %s: %w", p.name, err)
			}
		}
	}
	return nil
}

// expand returns the files that a parameter stands for: itself, or what its pattern matches.
func expand(sys *os.Root, p parameter) ([]string, error) {
	name := p.path()
	if !p.isPattern() {
		return []string{name}, nil
	}
	files, err := fs.Glob(sys.FS(), name)
	if err != nil || len(files) > maxMatches {
		return nil, errs.New(errs.Invalid, "cannot use kernel parameter %s: the pattern is invalid or has more than %d matches", p.name, maxMatches)
	}
	return files, nil
}

// sameValue compares values as the kernel shows them: it separates numbers by tabs, and writes them in decimal.
func sameValue(now, want string) bool {
	return slices.EqualFunc(strings.Fields(now), strings.Fields(want), func(a, b string) bool {
		if a == b {
			return true
		}
		n, err := strconv.ParseInt(a, 0, 64)
		m, err2 := strconv.ParseInt(b, 0, 64)
		return err == nil && err2 == nil && n == m
	})
}
