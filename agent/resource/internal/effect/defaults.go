package effect

import (
	"context"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

var startCommand = regexp.MustCompile(`(?m)^Exec(?:Condition|Start\w*)=[-@:+!]*(\S+)`)

// checkDefaults finds a file in /etc/default that only a service's init script reads, although systemd starts the service without it.
func (e *examiner) checkDefaults(ctx context.Context, name string) {
	program := path.Base(name)
	i := slices.IndexFunc(e.services(ctx), func(s service) bool { return s.ID == program+".service" })
	if i < 0 || !strings.Contains(e.read("/etc/init.d/"+program), "/etc/default/") || mentions(e.poolTexts(name), name) {
		return
	}
	var unit string
	for _, file := range e.services(ctx)[i].Files {
		unit += file + "\n" + e.read(file)
	}
	// A script may read the file.
	mayBeScript := func(command []string) bool {
		head, _ := conffile.Read(e.Host, e.Host.Resolve(command[1]), 4)
		return !strings.HasPrefix(string(head), "\x7fELF") || strings.HasSuffix(command[1], "sh")
	}
	if commands := startCommand.FindAllStringSubmatch(unit, -1); len(commands) > 0 && !strings.Contains(unit, "/etc/default/") &&
		!slices.ContainsFunc(commands, mayBeScript) {
		e.add("move its settings to the service's override", "only the init script reads %s, and %s.service does not use it", name, program)
	}
}
