package lint

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/tmpl/sites"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// sectionsOf has the sections that accept some common keys (systemd.directives(7)). Machines ask systemd about all the others.
var sectionsOf = []struct{ keys, sections []string }{
	{strings.Fields("After Before BindsTo Conflicts Description PartOf Requires StartLimitIntervalSec Wants"), []string{"[Unit]"}},
	{strings.Fields("ExecReload ExecStart ExecStop RemainAfterExit Restart RestartSec"), []string{"[Service]"}},
	{
		strings.Fields("Environment EnvironmentFile ExecStartPre Group LimitNOFILE User WorkingDirectory"),
		[]string{"[Service]", "[Socket]", "[Mount]", "[Swap]"},
	},
	{strings.Fields("Alias RequiredBy WantedBy"), []string{"[Install]"}},
}

// commentedValue matches a setting whose value is one word, followed by a comment. In free text, such as a command, # is just a character.
var commentedValue = regexp.MustCompile(`^(Type|Restart|User|Group|KillMode|\w+Sec|Limit\w+|Memory\w+|CPU\w+|Pr(ivate|otect)\w+)\s*=\s*\S+\s+#`)

// ignoredUnitLines finds lines in the services' content and override that no version of systemd reads as they are meant.
func ignoredUnitLines(spec *provisionrv1.PoolSpec) (found []sites.Mistake) {
	for _, site := range sites.Of(spec) {
		if site.Kind != "service" || !strings.HasSuffix(site.Path, ".content") && !strings.HasSuffix(site.Path, ".override") {
			continue
		}
		section, continued := "", false
		for i, line := range strings.Split(site.Text, "\n") {
			line = strings.TrimSpace(line)
			switch {
			case continued:
			case strings.HasPrefix(line, "["):
				section = line
			// The action may choose another section.
			case site.Rendered && strings.HasPrefix(line, "{{"):
				section = ""
			default:
				if message, hint := ignoredBecause(section, line); message != "" {
					found = append(found, sites.Mistake{Path: site.Path, Line: i + 1, Message: message, Hint: hint})
				}
			}
			continued = strings.HasSuffix(line, `\`)
		}
	}
	return found
}

// ignoredBecause returns what is wrong with a line in a section, which is "" if it is not known.
func ignoredBecause(section, line string) (message, hint string) {
	key, _, _ := strings.Cut(line, "=")
	for _, known := range sectionsOf {
		if section != "" && slices.Contains(known.keys, key) && !slices.Contains(known.sections, section) {
			return fmt.Sprintf("systemd ignores %s= in %s, so machines refuse the unit", key, section), "move it to " + known.sections[0]
		}
	}
	if commentedValue.MatchString(line) {
		return fmt.Sprintf("systemd reads the comment as a part of the value of %s=, so machines refuse the unit", key), "give the comment its own line"
	}
	return "", ""
}
