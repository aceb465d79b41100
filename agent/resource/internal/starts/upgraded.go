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

// moduleExtensions lists the extensions of the files that each interpreter loads. Such files do not appear in a process's memory map.
var moduleExtensions = map[string][]string{
	"perl": {".pm", ".pl"}, "python": {".py"}, "ruby": {".rb"}, "php": {".php"}, "node": {".js", ".cjs", ".mjs"},
	"jvm": {".jar", ".war"}, "lua": {".lua"}, "tcl": {".tcl"}, "beam": {".beam"},
}

var (
	// interpreter matches names such as python3.11, libjvm.so and php-fpm8.2.
	interpreter = regexp.MustCompile(`^(?:lib)?(perl|python|ruby|php|node|jvm|lua|tcl|beam)(?:jit|js|-fpm)?(?:$|\.|-?[0-9])`)
	// defaultModulePath matches the directories in which interpreters search for modules by default.
	defaultModulePath = regexp.MustCompile(`^/usr/(lib|share)/([^/]+/)?(dist-packages|perl5?|ruby|rubygems-integration|nodejs|php|lua)/`)
	shells            = []string{"sh", "dash", "bash"}
)

// program describes the code that a systemd unit runs. It is used to decide whether a package upgrade has replaced scripts or modules
// of the running unit.
type program struct {
	// files are its unit file and the files on its command lines.
	files []string
	// extensions are the file extensions of the modules that its interpreters can load.
	extensions []string
}

// programOf describes a unit's program by inspecting the processes that were running at the last transaction. If a restart spares the
// children, they may be jobs or logins, so they are inspected only if the main process is a shell or is unknown.
func programOf(h *host.Host, d host.Detail, mainPID int) (p program, err error) {
	pids := []string{strconv.Itoa(mainPID)}
	if mainPID == 0 || slices.Contains(shells, path.Base(executable(h, pids[0]))) {
		pids = h.Processes(d.Group)
	} else {
		isNew := func(pid string) bool { return !h.BeganBefore(pid, shipped.Changed(h)) }
		pids = append(pids, fewOfEachProgram(h, slices.DeleteFunc(h.Restarted(d), isNew))...)
	}
	if len(pids) == 0 {
		return p, nil
	}
	p.files = slices.DeleteFunc(slices.Clone(d.Files), func(name string) bool { return path.Ext(name) != ".service" })
	for _, pid := range pids {
		arguments, _ := h.ReadFile("/proc/" + pid + "/cmdline") // The process may have exited.
		// Arguments are separated by NUL. Colons separate the entries of a list such as a Java class path.
		for _, name := range strings.FieldsFunc(string(arguments), func(r rune) bool { return r == 0 || r == ':' }) {
			if info, err := os.Stat(filepath.Join(h.Root, name)); path.IsAbs(name) && err == nil && info.Mode().IsRegular() {
				p.files = append(p.files, name)
			}
		}
		number, _ := strconv.Atoi(pid)
		endings, err := loadableExtensions(h, number)
		if err != nil {
			return p, err
		}
		p.extensions = append(p.extensions, endings...)
	}
	return p, nil
}

func executable(h *host.Host, pid string) string {
	name, _ := os.Readlink(filepath.Join(h.Root, "proc", pid, "exe"))
	return strings.TrimSuffix(name, deleted)
}

// loadableExtensions returns the module extensions of the interpreters that a process has mapped.
func loadableExtensions(h *host.Host, pid int) (endings []string, err error) {
	_, err = findMappedCode(h, pid, func(name string, _ bool) bool {
		if match := interpreter.FindStringSubmatch(path.Base(name)); match != nil {
			endings = append(endings, moduleExtensions[match[1]]...)
		}
		return false
	})
	return endings, err
}

// has reports whether name is one of the program's files. It treats /lib and /usr/lib as the same, because packages may use either.
func (p program) has(name string) bool {
	return slices.ContainsFunc(p.files, func(own string) bool { return strings.TrimPrefix(own, "/usr") == strings.TrimPrefix(name, "/usr") })
}

func (p program) canLoad(name string) bool {
	return slices.Contains(p.extensions, path.Ext(name)) && !strings.HasPrefix(name, "/usr/share/doc/")
}

// upgrade names files of packages that were unpacked while a unit ran.
type upgrade struct {
	// needed belongs to the unit's own packages, or is a module of their dependencies.
	needed string
	// possible is a module that the unit may have loaded. It is set only for a unit that no package ships, whose dependencies are
	// unknown.
	possible string
}

// findUpgrade looks for a running unit's code in the packages that were unpacked after both the unit's start and the given time.
func findUpgrade(ctx context.Context, h *host.Host, unit string, after time.Time) (upgrade, error) {
	// last is when the package database was last written. No package can have been unpacked later.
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

// upgradeAmong looks for the program's files and modules in the freshly unpacked packages.
func (p program) upgradeAmong(h *host.Host, db shipped.Database, fresh []string) (found upgrade, err error) {
	var ownPackages []string
	unitIsPackaged := false
	for name := range db.Packages {
		paths, err := db.Paths(name)
		if err != nil {
			return found, err
		}
		for _, file := range paths {
			if p.has(file) {
				ownPackages = append(ownPackages, name)
				unitIsPackaged = unitIsPackaged || path.Ext(file) == ".service"
			}
		}
	}
	needed := db.Closure(ownPackages...)
	for _, name := range fresh {
		paths, err := db.Paths(name)
		if err != nil {
			return found, err
		}
		i := slices.IndexFunc(paths, func(file string) bool { return p.has(file) || p.canLoad(file) })
		// The package is the unit's own or one of its dependencies, and has code that the unit can run.
		if i >= 0 && slices.Contains(needed, name) {
			return upgrade{needed: strings.Clone(paths[i])}, nil
		}
		// The dependencies of a unit that no package ships are unknown, so it may use any upgraded module on the default path.
		i = slices.IndexFunc(paths, func(file string) bool { return p.canLoad(file) && defaultModulePath.MatchString(file) })
		if i >= 0 && !unitIsPackaged && found.possible == "" && wasUpgraded(h, name) {
			found.possible = strings.Clone(paths[i])
		}
	}
	return found, nil
}

// wasUpgraded reports whether dpkg's recent logs show an upgrade of the package, as opposed to a first installation.
func wasUpgraded(h *host.Host, name string) bool {
	return slices.ContainsFunc([]string{"/var/log/dpkg.log", "/var/log/dpkg.log.1"}, func(log string) bool {
		content, _ := conffile.Read(h, log, maxFile)
		return strings.Contains(string(content), " upgrade "+name+":")
	})
}
