package accounts

import (
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
)

// Packages is the resource that installs the pool's packages. A missing account or group comes after it by name, and so also waits
// while the packages wait for the machine's turn.
const Packages = "package/all"

// PackageClaims returns the file of an installed package that asks for an account or group of this name, or "". Such a package takes
// over an existing account instead of creating one, and depends on it from then on. It reads many files.
func PackageClaims(h *host.Host, name string) string {
	name = `["']?` + regexp.QuoteMeta(name) + `["']?`
	// A maintainer script names the account last in the command, or sets a variable.
	const adds = `^[^#\n]*\b(adduser|useradd|addgroup|groupadd)\b[^\n]*\s(--system|-r)\b`
	inCommand := adds + `[^\n]*\s` + name + `\s*($|[|&>;]|2>)`
	inVariable := `^\s*\w*(?i:user|group)\w*=` + name + `\s*$(?s:.*)` + adds + `[^\n]*\$`
	for _, source := range [][2]string{
		{"usr/lib/sysusers.d/*.conf", `^[ug]!?\s+` + name + `\s`},
		{"lib/systemd/system/*.service", `^(User|Group)=` + name + `$`},
		{"var/lib/dpkg/info/*.p*inst", inCommand + "|" + inVariable},
	} {
		claim := regexp.MustCompile("(?m)" + source[1])
		files, _ := fs.Glob(os.DirFS(h.Root), source[0])
		for _, file := range files {
			content, _ := h.ReadFile("/" + file) // A masked unit or a dangling link claims nothing.
			if claim.MatchString(strings.ReplaceAll(string(content), "\\\n", " ")) {
				return "/" + file
			}
		}
	}
	return ""
}
