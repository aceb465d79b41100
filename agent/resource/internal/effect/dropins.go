package effect

import (
	"context"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/internal/machine/distro"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A convention says which files the reader of a drop-in directory accepts. The reader's manual page is the source.
type convention struct {
	// dirs are patterns of path.Match.
	dirs   []string
	reader string
	// programs are where the reader may be installed. If there are none, every machine has it, or the file is harmless without it.
	programs []string
	names    naming
	// writers are the permission bits with which the reader distrusts a file. If there are any, root must also own the file.
	writers uint32
	// runs means that the reader executes the files.
	runs bool
	// check examines the content of a file that the reader accepts.
	check func(*examiner, context.Context, *agentv1.File)
}

// A naming is a rule for the names of files. The zero value accepts all.
type naming struct {
	pattern *regexp.Regexp
	remedy  string
	// debianOnly means that the readers on systems with dnf accept any name.
	debianOnly bool
}

func ending(extensions ...string) naming {
	return naming{
		pattern: regexp.MustCompile(`\.(` + strings.Join(extensions, "|") + `)$`),
		remedy:  "end its name with ." + strings.Join(extensions, " or ."),
	}
}

func endingOrNone(extension string) naming {
	return naming{pattern: regexp.MustCompile(`^[^.]+$|\.` + extension + `$`), remedy: "end its name with ." + extension}
}

// conventions returns those of the operating system's own directories.
var conventions = sync.OnceValue(func() []convention {
	runParts := naming{regexp.MustCompile(`^[A-Za-z0-9_-]+$`), "use only letters, digits, hyphens and underscores in its name", true}
	crons := []string{"/usr/sbin/cron", "/usr/sbin/crond", "/usr/sbin/bcron-sched", "/lib/systemd/system-generators/systemd-crontab-generator"}
	return []convention{
		{dirs: []string{"/etc/cron.d"}, reader: "cron", programs: crons, names: runParts, writers: 0o022, check: (*examiner).checkCronTable},
		{dirs: []string{"/etc/cron.*ly"}, reader: "cron", programs: append(crons, "/usr/sbin/anacron"), names: runParts, runs: true},
		{
			dirs: []string{"/etc/sudoers.d"}, reader: "sudo", programs: []string{"/usr/bin/sudo"}, writers: 0o002, check: (*examiner).checkSudoers,
			names: naming{pattern: regexp.MustCompile(`^[^.]+$`), remedy: "use no dot in its name"},
		},
		{
			dirs: []string{"/etc/logrotate.d"}, reader: "logrotate", programs: []string{"/usr/sbin/logrotate"}, writers: 0o022,
			check: (*examiner).checkLogrotate,
		},
		{dirs: []string{"/etc/apt/apt.conf.d"}, reader: "apt", names: endingOrNone("conf"), check: (*examiner).checkApt},
		{dirs: []string{"/etc/apt/sources.list.d"}, reader: "apt", names: ending("list", "sources"), check: (*examiner).checkApt},
		{dirs: []string{"/etc/apt/preferences.d"}, reader: "apt", names: endingOrNone("pref")},
		{dirs: []string{"/etc/apt/auth.conf.d"}, reader: "apt", names: ending("conf")},
		{dirs: []string{"/etc/apt/trusted.gpg.d"}, reader: "apt", names: ending("gpg", "asc")},
		{dirs: []string{"/etc/yum.repos.d"}, reader: "dnf", names: ending("repo")},
		{dirs: []string{"/etc/sysctl.d"}, reader: "systemd", names: ending("conf"), check: (*examiner).checkSysctl},
		{dirs: []string{"/etc/security/limits.d"}, reader: "PAM", names: ending("conf"), check: (*examiner).checkLimits},
		{
			dirs:   []string{"/etc/systemd/*.d", "/etc/systemd/*/*.d", "/etc/tmpfiles.d", "/etc/sysusers.d", "/etc/modules-load.d", "/etc/environment.d"},
			reader: "systemd", names: ending("conf"),
		},
		{dirs: []string{"/etc/modprobe.d"}, reader: "modprobe", names: ending("conf")},
		{dirs: []string{"/etc/udev/rules.d"}, reader: "udev", names: ending("rules")},
		{dirs: []string{"/etc/default/grub.d"}, reader: "GRUB", names: ending("cfg")},
		{dirs: []string{"/etc/profile.d"}, reader: "a login shell", names: ending("sh", "csh", "local")},
		{dirs: []string{"/etc/update-motd.d"}, reader: "PAM", runs: true},
		{dirs: []string{"/usr/local/share/ca-certificates"}, reader: "update-ca-certificates", names: ending("crt"), check: (*examiner).checkAuthority},
	}
})

// setAside matches the names of files that are surely not meant to be read. Other endings, such as .example or .old, may be part of a name.
var setAside = regexp.MustCompile(`^(\.|README)|\.disabled$`)

// checkDropIn finds out whether the reader of a file's directory accepts the file.
func (e *examiner) checkDropIn(ctx context.Context, f *agentv1.File) {
	dir := path.Dir(f.Path)
	switch {
	case f.Path == "/etc/sysctl.conf":
		e.checkSysctl(ctx, f)
		return
	case f.Path == limitsFile:
		e.checkLimits(ctx, f)
		return
	case dir == "/etc/default":
		e.checkDefaults(ctx, f.Path)
		return
	case setAside.MatchString(path.Base(f.Path)), f.GetLink() == os.DevNull:
		return
	}
	for _, c := range conventions() {
		if slices.ContainsFunc(c.dirs, func(pattern string) bool { return matches(pattern, dir) }) {
			if e.follows(c, f) && c.check != nil {
				c.check(e, ctx, f)
			}
			return
		}
	}
	if strings.HasPrefix(dir, "/etc/") && (strings.HasSuffix(dir, ".d") || strings.HasSuffix(dir, "-enabled")) && !e.dangles(f) {
		e.checkIncluded(ctx, f.Path)
	}
}

func matches(pattern, name string) bool {
	ok, _ := path.Match(pattern, name)
	return ok
}

// dangles adds a fault if a file is a link to nothing. The files in /run come and go.
func (e *examiner) dangles(f *agentv1.File) bool {
	dangles := f.GetLink() != "" && !strings.Contains(f.GetLink(), "/run/") && !e.exists(f.Path)
	if dangles {
		e.add("correct the link, or add its target", "%s is a link to %s, which does not exist", f.Path, f.GetLink())
	}
	return dangles
}

// follows reports whether a reader accepts a file. If not, it adds a fault, unless the file seems to be meant for somebody else.
func (e *examiner) follows(c convention, f *agentv1.File) bool {
	st := e.stat(f.Path)
	// People disable a package's file by emptying it.
	if e.dangles(f) || st == nil || st.Size == 0 {
		return false
	}
	anyName := c.names.pattern == nil || c.names.debianOnly && distro.UsesDnf(e.State.Machine.GetOs().GetDistribution())
	ignores := c.reader + " ignores " + f.Path
	switch {
	case !anyName && !c.names.pattern.MatchString(path.Base(f.Path)):
		if !mentions(e.poolTexts(f.Path), f.Path) {
			e.add(c.names.remedy+", or end it with .disabled if it is not meant to be read", "%s because of its name", ignores)
		}
	case c.writers != 0 && int(st.Uid) != os.Geteuid():
		e.add("let root own it", "%s, because root does not own it", ignores)
	case uint32(st.Mode)&c.writers != 0:
		e.add("let only its owner write it", "%s, because others can write it", ignores)
	case c.runs && st.Mode&0o111 == 0:
		// Taking away the permission is how people disable a script. The manifest then names the mode.
		if f.Mode == 0 {
			e.add(`give it mode: "0755"`, "%s, because it is not executable", ignores)
		}
	case len(c.programs) > 0 && !slices.ContainsFunc(c.programs, e.exists):
		e.add("add "+c.reader+" to packages", "nothing reads %s, because %s is not installed", f.Path, c.reader)
	default:
		if c.runs {
			e.checkInterpreter(f.Path, e.read(f.Path), nil)
		}
		return true
	}
	return false
}
