package effect

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/linux"
	"github.com/provisionr/provisionr/internal/machine/pkgconf"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Mail servers and others do not read some of their tables as text, but from a database that a tool compiles beside the text.

const compileRemedy = "add a command that compiles it, such as newaliases or postmap, with the file in runOn and `test: test %[2]s -nt %[1]s`"

// compiledEndings has the ending of such a database for each kind of table.
var compiledEndings = map[string]string{"hash": ".db", "btree": ".db", "lmdb": ".lmdb", "cdb": ".cdb", "dbm": ".pag"}

// tableReference matches a setting that names a table with its kind, such as hash:/etc/aliases.
var tableReference = regexp.MustCompile(`\b(hash|btree|lmdb|cdb|dbm):(/etc/[\w./-]+)`)

// checkCompiled checks that the database beside a file in /etc is not older than the file. If there are several, the newest counts,
// because the others may be left from an earlier format.
func (e *examiner) checkCompiled(f *agentv1.File) {
	if !strings.HasPrefix(f.Path, "/etc/") || f.IfMissing || e.isCompiledByCommand(f.Path) {
		return
	}
	stale := ""
	for _, ending := range []string{".db", ".lmdb", ".cdb", ".pag"} {
		database := e.stat(f.Path + ending)
		if database == nil {
			continue
		}
		if source := e.stat(f.Path); source == nil || !linux.Mtime(database).Before(linux.Mtime(source)) {
			return
		}
		if e.isTable(f.Path + ending) {
			stale = f.Path + ending
		}
	}
	if stale != "" {
		remedy := fmt.Sprintf(compileRemedy, f.Path, stale) + "; or delete " + stale + " if nothing reads it"
		e.add(remedy, "programs read %s through %s, which is older", f.Path, stale)
	}
}

// checkTables checks that the pool's files have been compiled if a file's settings name them as tables.
func (e *examiner) checkTables(f *agentv1.File) {
	if !strings.HasPrefix(f.Path, "/etc/") {
		return
	}
	for line := range strings.Lines(pkgconf.Text(f)) {
		if line, _, _ = strings.Cut(line, "#"); !strings.Contains(line, ":/etc/") {
			continue
		}
		for _, match := range tableReference.FindAllStringSubmatch(line, -1) {
			source, database := match[2], match[2]+compiledEndings[match[1]]
			// A template may leave the line out, and some programs name the database itself.
			if !e.exists(database) && e.isListed(source) && strings.Contains(e.read(f.Path), match[0]) && !strings.Contains(e.read(source), "\x00") {
				e.add(fmt.Sprintf(compileRemedy, source, database), "%s names %s, but %s is missing", f.Path, match[0], database)
			}
		}
	}
}

// isTable reports whether a file is a compiled table, as opposed to a text or a program's own data that happens to have such a name.
func (e *examiner) isTable(name string) bool {
	const headSize = 512
	head, _ := conffile.Read(e.Host, name, headSize)
	return !e.isListed(name) && bytes.ContainsRune(head, 0) && !bytes.HasPrefix(head, []byte("SQLite"))
}

// isCompiledByCommand reports whether a command has run for a file, and runs again when its content changes. The file's time then says
// nothing, because repairing the file renews it.
func (e *examiner) isCompiledByCommand(name string) bool {
	return slices.ContainsFunc(e.State.Pool.GetCommands(), func(c *agentv1.Command) bool {
		watches := slices.Contains(c.RunOn, name) || slices.Contains(c.AlsoRunOn, name)
		return watches && e.exists(conffile.StateDir+"/commands/"+c.Name+".ran")
	})
}
