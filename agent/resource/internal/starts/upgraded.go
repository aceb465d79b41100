package starts

import (
	"context"
	"errors"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/shipped"
)

// modules has the endings of the files that each interpreter loads. Such files leave no trace in a process's memory map.
var modules = map[string][]string{
	"perl": {".pm", ".pl"}, "python": {".py"}, "ruby": {".rb"}, "php": {".php"}, "node": {".js", ".cjs", ".mjs"},
	"jvm": {".jar", ".war"}, "lua": {".lua"}, "tcl": {".tcl"}, "beam": {".beam"},
}

var (
	// interpreter matches names such as python3.11, libjvm.so and php-fpm8.2.
	interpreter = regexp.MustCompile(`^(?:lib)?(perl|python|ruby|php|node|jvm|lua|tcl|beam)(?:jit|js|-fpm)?(?:$|\.|-?[0-9])`)
	// searched matches the directories in which interpreters find modules without being told.
	searched = regexp.MustCompile(`^/usr/(lib|share)/([^/]+/)?(dist-packages|perl5?|ruby|rubygems-integration|nodejs|php|lua)/`)
	shells   = []string{"sh", "dash", "bash"}
)

// program is what a unit runs.
type program struct {
	// files are its unit file and the files on its command lines.
	files []string
	// endings are those of the modules that it can load.
	endings []string
}

// programOf looks at a unit's main process. Others may be jobs or logins, so they count only if that is a shell or is not known.
func programOf(h *host.Host, d host.Detail, mainPID int) (p program, err error) {
	pids := []string{strconv.Itoa(mainPID)}
	if mainPID == 0 || slices.Contains(shells, path.Base(executable(h, pids[0]))) {
		pids = h.Processes(d.Group)
	}
	if len(pids) == 0 {
		return p, nil
	}
	p.files = slices.DeleteFunc(slices.Clone(d.Files), func(name string) bool { return path.Ext(name) != ".service" })
	for _, pid := range pids {
		arguments, _ := h.ReadFile("/proc/" + pid + "/cmdline") // The process may have exited.
		for _, name := range strings.FieldsFunc(string(arguments), func(r rune) bool { return r == 0 || r == ':' }) {
			if info, err := os.Stat(filepath.Join(h.Root, name)); path.IsAbs(name) && err == nil && info.Mode().IsRegular() {
				p.files = append(p.files, name)
			}
		}
		number, _ := strconv.Atoi(pid)
		endings, err := loadable(h, number)
		if err != nil {
			return p, err
		}
		p.endings = append(p.endings, endings...)
	}
	return p, nil
}

func executable(h *host.Host, pid string) string {
	name, _ := os.Readlink(filepath.Join(h.Root, "proc", pid, "exe"))
	return strings.TrimSuffix(name, deleted)
}

// loadable returns the endings of the modules for the interpreters in a process.
func loadable(h *host.Host, pid int) (endings []string, err error) {
	_, err = findMappedCode(h, pid, func(name string, _ bool) bool {
		if match := interpreter.FindStringSubmatch(path.Base(name)); match != nil {
			endings = append(endings, modules[match[1]]...)
		}
		return false
	})
	return endings, err
}

// has ignores the difference between /lib and /usr/lib, where packages may name either.
func (p program) has(name string) bool {
	return slices.ContainsFunc(p.files, func(own string) bool { return strings.TrimPrefix(own, "/usr") == strings.TrimPrefix(name, "/usr") })
}

func (p program) canLoad(name string) bool {
	return slices.Contains(p.endings, path.Ext(name)) && !strings.HasPrefix(name, "/usr/share/doc/")
}

// upgrade names files of packages that were unpacked while a unit ran.
type upgrade struct {
	// needed belongs to the unit's own packages, or is a module of their dependencies.
	needed string
	// possible is a module that a unit from no package may have loaded. Nothing declares what such a unit needs.
	possible string
}

// upgradeUnder considers the packages that were unpacked after both the unit's start and a given time.
func upgradeUnder(ctx context.Context, h *host.Host, unit string, after time.Time) (upgrade, error) {
	last := shipped.Changed(h)
	if !last.After(after) {
		return upgrade{}, nil
	}
	u, unitErr := h.Units.Unit(ctx, unit)
	d, err := h.Units.Inspect(ctx, unit)
	if d.Since.After(after) {
		after = d.Since
	}
	if err := errors.Join(unitErr, err); err != nil || !u.Runs() || !last.After(after) {
		return upgrade{}, err
	}
	db, dbErr := shipped.Read(h)
	p, err := programOf(h, d, u.MainPID)
	// A time after the last transaction comes from a clock that was wrong.
	fresh := slices.DeleteFunc(slices.Sorted(maps.Keys(db.Packages)), func(name string) bool {
		at := db.Unpacked(name)
		return !at.After(after) || at.After(last)
	})
	if err := errors.Join(dbErr, err); err != nil || len(fresh) == 0 || len(p.files) == 0 {
		return upgrade{}, err
	}
	return p.upgradeAmong(h, db, fresh)
}

func (p program) upgradeAmong(h *host.Host, db shipped.Database, fresh []string) (found upgrade, err error) {
	var own []string
	packaged := false
	for name := range db.Packages {
		paths, err := db.Paths(name)
		if err != nil {
			return found, err
		}
		for _, file := range paths {
			if p.has(file) {
				own, packaged = append(own, name), packaged || path.Ext(file) == ".service"
			}
		}
	}
	needed := db.Closure(own...)
	for _, name := range fresh {
		paths, err := db.Paths(name)
		if err != nil {
			return found, err
		}
		i := slices.IndexFunc(paths, func(file string) bool { return p.has(file) || p.canLoad(file) })
		if i >= 0 && slices.Contains(needed, name) {
			return upgrade{needed: strings.Clone(paths[i])}, nil
		}
		i = slices.IndexFunc(paths, func(file string) bool { return p.canLoad(file) && searched.MatchString(file) })
		if i >= 0 && !packaged && found.possible == "" && wasUpgraded(h, name) {
			found.possible = strings.Clone(paths[i])
		}
	}
	return found, nil
}

// wasUpgraded tells an upgrade from a first installation, as far as dpkg's log goes back.
func wasUpgraded(h *host.Host, name string) bool {
	return slices.ContainsFunc([]string{"/var/log/dpkg.log", "/var/log/dpkg.log.1"}, func(log string) bool {
		content, _ := conffile.Read(h, log, maxFile)
		return strings.Contains(string(content), " upgrade "+name+":")
	})
}
