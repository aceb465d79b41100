package effect

import (
	"context"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// ask runs a reader in a mode that changes nothing, and adds a fault for the first line of its errors that is about a file. The other
// lines are not quoted, because they may show the file's content.
func (e *examiner) ask(ctx context.Context, name string, isAbout func(line string) bool, program string, args ...string) {
	e.unlessUnchanged(ctx, []string{name, path.Dir(name)}, func() {
		if !e.exists(program) {
			return
		}
		r, err := e.Host.Commands.Run(ctx, host.Command{Path: program, Args: args})
		if err != nil {
			e.err = err
			return
		}
		lines := strings.Split(string(r.Stderr), "\n")
		if i := slices.IndexFunc(lines, isAbout); i >= 0 {
			repeat := strings.Join(append([]string{path.Base(program)}, args...), " ")
			e.add("correct it; see with: "+repeat, "%s finds a fault in %s: %s", path.Base(program), name, lines[i])
		}
	})
}

// checkSudoers looks only for syntax errors, because the file may use aliases that another one defines.
func (e *examiner) checkSudoers(ctx context.Context, f *agentv1.File) {
	isAbout := func(line string) bool {
		return strings.Contains(line, f.Path+":") && strings.Contains(line, "syntax error")
	}
	e.ask(ctx, f.Path, isAbout, "/usr/sbin/visudo", "-cf", f.Path)
}

// checkApt makes apt read its configuration and its sources, which needs no network.
func (e *examiner) checkApt(ctx context.Context, f *agentv1.File) {
	isAbout := func(line string) bool { return strings.HasPrefix(line, "E: ") && mentions([]string{line}, f.Path) }
	e.ask(ctx, f.Path, isAbout, "/usr/bin/apt-get", "indextargets", "--no-release-info")
}

// AptSetting adds to a verdict whether apt sees the value that the agent has given a setting. A file that sorts later overrides it.
func AptSetting(ctx context.Context, p *prove.Round, v prove.Verdict, setting, want string) prove.Verdict {
	const dir, program = "/etc/apt/apt.conf.d", "/usr/bin/apt-config"
	return judge(ctx, p, v, func(ctx context.Context, e *examiner) {
		files, _ := conffile.List(e.Host, dir, "*")
		for i, name := range files {
			files[i] = dir + "/" + name
		}
		e.unlessUnchanged(ctx, append(files, "/etc/apt/apt.conf"), func() {
			if !e.exists(program) {
				return
			}
			shown, err := command.Run(ctx, e.Host, host.Command{Path: program, Args: []string{"shell", "value", setting}})
			if now := prove.Between(string(shown), "'", "'"); err != nil {
				e.err = err
			} else if now != want {
				e.add("remove the setting from the file in "+dir+" that overrides the agent's", "apt has %s %q, not %q", setting, now, want)
			}
		})
	})
}

var skippedLog = regexp.MustCompile(`^error: skipping "(.*)" because parent directory has insecure permissions`)

// checkLogrotate reads the whole configuration, whose defaults apply to the file. A log that does not exist yet is no fault.
func (e *examiner) checkLogrotate(ctx context.Context, f *agentv1.File) {
	isAbout := func(line string) bool {
		if skipped := skippedLog.FindStringSubmatch(line); skipped != nil {
			return slices.ContainsFunc(strings.Fields(e.read(f.Path)), func(word string) bool { return matches(strings.Trim(word, `"'{`), skipped[1]) })
		}
		place := path.Base(f.Path) + ":"
		return strings.HasPrefix(line, "error: "+place) || strings.HasPrefix(line, "warning: "+place) && strings.Contains(line, "ignoring")
	}
	e.ask(ctx, f.Path, isAbout, "/usr/sbin/logrotate", "--debug", "/etc/logrotate.conf")
}
