// Package sysctlconf reads the files from which a machine sets its kernel parameters when it boots (sysctl.d(5)).
package sysctlconf

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// AgentFile has the manifest's sysctl. It sorts after files such as 99-sysctl.conf, because the last value wins.
const AgentFile = "/etc/sysctl.d/99-zz-provisionr.conf"

// dirs are in ascending order of precedence: a file hides those of the same name in the directories before it.
var dirs = []string{"/lib/sysctl.d", "/usr/lib/sysctl.d", "/usr/local/lib/sysctl.d", "/run/sysctl.d", "/etc/sysctl.d"}

// Setting is a parameter's value, and the file that sets it.
type Setting struct{ Value, File string }

// AtBoot returns the setting that wins for each parameter, by its [Path].
func AtBoot(h *host.Host) map[string]Setting {
	files := map[string]string{}
	for _, dir := range dirs {
		names, _ := conffile.List(h, dir, "*.conf")
		for _, name := range names {
			files[name] = path.Join(dir, name)
		}
	}
	settings := map[string]Setting{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		content, _ := h.ReadFile(files[name])
		for parameter, value := range Parse(string(content)) {
			settings[parameter] = Setting{value, files[name]}
		}
	}
	return settings
}

// Parse returns the values in a file, by the parameters' [Path].
func Parse(content string) map[string]string {
	values := map[string]string{}
	for line := range strings.Lines(content) {
		key, value, ok := strings.Cut(strings.TrimSpace(line), "=")
		if ok && !strings.HasPrefix(key, "#") && !strings.HasPrefix(key, ";") {
			// A leading hyphen only hides errors.
			values[Path(strings.TrimPrefix(strings.TrimSpace(key), "-"))] = strings.TrimSpace(value)
		}
	}
	return values
}

// Path converts a parameter's name to its path below /proc/sys. If the first separator is a dot, dots and slashes are swapped.
func Path(name string) string {
	if i := strings.IndexAny(name, "./"); i >= 0 && name[i] == '/' {
		return name
	}
	return strings.NewReplacer(".", "/", "/", ".").Replace(name)
}
