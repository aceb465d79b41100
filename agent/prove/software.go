package prove

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	dpkgStatus = "/var/lib/dpkg/status"
	aptLists   = "/var/lib/apt/lists"
	// aptAnswer holds the errors of the last apt update. agent/resource/internal/packager writes it.
	aptAnswer = "/var/lib/provisionr-agent/apt-answer"
	// maxHashed is the largest download that the proof hashes. The resource hashes larger ones whenever their metadata changes.
	maxHashed = 16 << 20
)

// dpkgEntry is a package's entry in dpkg's status file (dpkg-query(1), deb822(5)).
type dpkgEntry struct {
	version         string
	installed, held bool
}

// packages checks presence, version and hold in dpkg's database, and the origin in the repository's signed indices. On systems without
// dpkg, the resource's check decides.
func (p *Prover) packages(s *desired.State) verdict {
	wanted := s.Pool.GetPackages()
	content, err := p.host.ReadFile(dpkgStatus)
	if err != nil || len(wanted) == 0 {
		return nothing
	}
	found, provided := stanzas(content)
	expected := "packages as desired"
	var wrong []string
	for _, w := range wanted {
		got := found[w.Name]
		switch {
		case w.Absent && got.installed:
			wrong = append(wrong, w.Name+" "+got.version+" is installed")
		case w.Absent, !got.installed && w.Version == "" && provided[w.Name]:
		case !got.installed:
			wrong = append(wrong, w.Name+" is not installed")
		case w.Version != "" && got.version != w.Version:
			wrong = append(wrong, fmt.Sprintf("%s is %s, not %s", w.Name, got.version, w.Version))
		case w.Hold && !got.held:
			wrong = append(wrong, w.Name+" is not held back")
		case w.Repository != "":
			if from, known := p.isFrom(s, w, got.version); known && !from {
				wrong = append(wrong, fmt.Sprintf("%s %s is not from repository %s", w.Name, got.version, w.Repository))
			}
		}
	}
	return mismatch(expected, wrong, repairs)
}

// stanzas parses dpkg's status file into packages and the virtual names that installed ones provide.
func stanzas(content []byte) (map[string]dpkgEntry, map[string]bool) {
	found, provided := make(map[string]dpkgEntry), make(map[string]bool)
	for stanza := range bytes.SplitSeq(content, []byte("\n\n")) {
		var name, provides string
		var p dpkgEntry
		for line := range bytes.Lines(stanza) {
			key, value, ok := bytes.Cut(line, []byte(": "))
			if !ok || line[0] == ' ' {
				continue
			}
			switch text := string(bytes.TrimSpace(value)); string(key) {
			case "Package":
				name = text
			case "Version":
				p.version = text
			case "Provides":
				provides = text
			case "Status":
				p.installed = strings.HasSuffix(text, " ok installed") || strings.HasSuffix(text, " triggers-pending") || strings.HasSuffix(text, " triggers-awaited")
				p.held = strings.HasPrefix(text, "hold ")
			}
		}
		if old, second := found[name]; name == "" || second && old.installed {
			continue // a second architecture
		}
		found[name] = p
		if !p.installed {
			continue
		}
		for v := range strings.SplitSeq(provides, ",") {
			virtual, _, _ := strings.Cut(strings.TrimSpace(v), " ")
			provided[virtual] = true
		}
	}
	return found, provided
}

// isFrom looks for a version in the verified indices of a repository. known is false if they are missing or compressed.
func (p *Prover) isFrom(s *desired.State, w *agentv1.Package, version string) (from, known bool) {
	at := slices.IndexFunc(s.Pool.GetRepositories(), func(r *agentv1.Repository) bool { return r.Name == w.Repository })
	if at < 0 {
		return false, false
	}
	for _, name := range p.lists(s.Pool.Repositories[at], "_Packages") {
		index, err := p.host.ReadFile(path.Join(aptLists, name))
		if err != nil {
			continue
		}
		known = true
		for stanza := range bytes.SplitSeq(index, []byte("\n\n")) {
			stanza = append([]byte("\n"), append(bytes.TrimSpace(stanza), '\n')...)
			if bytes.Contains(stanza, []byte("\nPackage: "+w.Name+"\n")) && bytes.Contains(stanza, []byte("\nVersion: "+version+"\n")) {
				return true, true
			}
		}
	}
	return false, known
}

// lists returns a repository's files in apt's lists directory. Their names start with the URI, without scheme and user.
func (p *Prover) lists(r *agentv1.Repository, endings ...string) []string {
	root, err := p.host.Open()
	if err != nil {
		return nil
	}
	defer root.Close()
	entries, err := fs.ReadDir(root.FS(), strings.TrimPrefix(aptLists, "/"))
	if err != nil {
		return nil
	}
	var names []string
	for _, uri := range r.Uris {
		_, place, _ := strings.Cut(strings.TrimSuffix(uri, "/"), ":")
		place = strings.TrimPrefix(place, "//")
		if user, rest, ok := strings.Cut(place, "@"); ok && !strings.Contains(user, "/") {
			place = rest
		}
		prefix := listName.Replace(place) + "_"
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), prefix) && slices.ContainsFunc(endings, func(ending string) bool { return strings.HasSuffix(e.Name(), ending) }) {
				names = append(names, e.Name())
			}
		}
	}
	return names
}

// listName escapes a URI as apt does in file names.
var listName = strings.NewReplacer("/", "_", "_", "%5f", "~", "%7e")

// repositories reports the result of apt's last update of all sources. It also checks that apt kept each repository's lists, which
// shows that their signatures were valid.
func (p *Prover) repositories(wanted []*agentv1.Repository) verdict {
	const expected = "apt reads every source"
	if _, err := p.host.ReadFile(dpkgStatus); err != nil {
		return nothing
	}
	answer, err := p.host.ReadFile(aptAnswer)
	if err != nil {
		return unprovable(expected, "apt has not been asked yet", "wait for the agent's next run")
	}
	if refusal := strings.TrimSpace(string(answer)); refusal != "" {
		return failed(expected, refusal, "correct the source that it names; see with: apt-get update")
	}
	var wrong []string
	for _, r := range wanted {
		kept := p.lists(r, "Release")
		for _, suite := range r.Suites {
			place := suite
			if !strings.HasSuffix(suite, "/") {
				place = "dists/" + suite + "/"
			}
			if !slices.ContainsFunc(kept, func(name string) bool { return strings.Contains(name, "_"+listName.Replace(place)) }) {
				wrong = append(wrong, r.Name+": apt has read nothing of suite "+suite)
			}
		}
	}
	return mismatch(expected, wrong, repairs)
}

// downloads hashes what was fetched.
func (p *Prover) downloads(wanted []*agentv1.Download) verdict {
	root, err := p.host.Open()
	if err != nil {
		return nothing
	}
	defer root.Close()
	var wrong []string
	for _, d := range wanted {
		place := p.host.Resolve(d.Path) // A parent directory may be a package's symbolic link.
		info, err := root.Lstat(strings.TrimPrefix(place, "/"))
		switch {
		case err != nil:
			wrong = append(wrong, d.Path+" is missing")
		case d.Extract && !info.IsDir():
			wrong = append(wrong, d.Path+" is not a directory")
		case !d.Extract && !info.Mode().IsRegular():
			wrong = append(wrong, d.Path+" is not a regular file")
		case !d.Extract && info.Size() <= maxHashed:
			content, err := p.host.ReadFile(d.Path)
			sum := desired.DigestOf(d).NewHash()
			sum.Write(content)
			if err != nil || !bytes.Equal(sum.Sum(nil), desired.DigestOf(d)) {
				wrong = append(wrong, d.Path+" has another hash")
			}
		}
	}
	return mismatch("downloads as desired", wrong, repairs)
}

// files compares literal content and link targets, and only the file type of everything else. It does not read secrets.
func (p *Prover) files(s *desired.State) verdict {
	if len(s.Pool.GetFiles()) == 0 {
		return nothing
	}
	root, err := p.host.Open()
	if err != nil {
		return nothing
	}
	defer root.Close()
	var wrong []string
	for _, f := range s.Pool.GetFiles() {
		place := p.host.Resolve(f.Path)
		info, err := root.Lstat(strings.TrimPrefix(place, "/"))
		if f.GetAbsent() {
			if err == nil {
				wrong = append(wrong, f.Path+" is there")
			}
			continue
		}
		if err != nil {
			problem := f.Path + " cannot be inspected"
			if errors.Is(err, fs.ErrNotExist) {
				problem = f.Path + " is missing"
			}
			wrong = append(wrong, problem)
			continue
		}
		switch source := f.Source.(type) {
		case *agentv1.File_Link:
			if target, err := root.Readlink(strings.TrimPrefix(place, "/")); err != nil || target != source.Link {
				wrong = append(wrong, fmt.Sprintf("%s is not a link to %s", f.Path, source.Link))
			}
		case *agentv1.File_Directory:
			if !info.IsDir() {
				wrong = append(wrong, f.Path+" is not a directory")
			}
		case *agentv1.File_Content:
			if content, err := p.host.ReadFile(f.Path); err != nil || !info.Mode().IsRegular() || !bytes.Equal(content, source.Content) {
				wrong = append(wrong, f.Path+" has other content")
			}
		default:
			if !info.Mode().IsRegular() {
				wrong = append(wrong, f.Path+" is not a regular file")
			}
		}
	}
	return mismatch("files as desired", wrong, repairs)
}

// users checks /etc/passwd, /etc/group and each account's authorized keys.
func (p *Prover) users(s *desired.State) verdict {
	if len(s.Pool.GetUsers())+len(s.Pool.GetGroups()) == 0 {
		return nothing
	}
	accounts, err := p.database("/etc/passwd")
	groups, err2 := p.database("/etc/group")
	if err != nil || err2 != nil {
		return nothing
	}
	var wrong []string
	for _, u := range s.Pool.GetUsers() {
		account, exists := accounts[u.Name]
		switch {
		case u.Absent && exists:
			wrong = append(wrong, "account "+u.Name+" is there")
		case u.Absent:
		case !exists || len(account) < 7:
			wrong = append(wrong, "account "+u.Name+" is missing")
		case u.Uid != 0 && account[2] != fmt.Sprint(u.Uid):
			wrong = append(wrong, fmt.Sprintf("account %s has uid %s, not %d", u.Name, account[2], u.Uid))
		case u.Shell != "" && account[6] != u.Shell:
			wrong = append(wrong, fmt.Sprintf("account %s has shell %s, not %s", u.Name, account[6], u.Shell))
		default:
			content, _ := p.host.ReadFile(path.Join(account[5], ".ssh/authorized_keys")) // without keys there is no file
			if !maps.Equal(keySet(strings.Split(string(content), "\n")), keySet(u.SshKeys)) {
				wrong = append(wrong, "account "+u.Name+" has other keys")
			}
			for _, g := range u.Groups {
				if line := groups[g]; len(line) < 4 || !slices.Contains(strings.Split(line[3], ","), u.Name) && line[2] != account[3] {
					wrong = append(wrong, fmt.Sprintf("account %s is not in group %s", u.Name, g))
				}
			}
		}
	}
	for _, g := range s.Pool.GetGroups() {
		line, exists := groups[g.Name]
		switch {
		case g.Absent && exists:
			wrong = append(wrong, "group "+g.Name+" is there")
		case g.Absent:
		case !exists || len(line) < 3:
			wrong = append(wrong, "group "+g.Name+" is missing")
		case g.Gid != 0 && line[2] != fmt.Sprint(g.Gid):
			wrong = append(wrong, fmt.Sprintf("group %s has gid %s, not %d", g.Name, line[2], g.Gid))
		}
	}
	return mismatch("users as desired", wrong, repairs)
}

// database reads passwd(5) or group(5): the fields of each line by name.
func (p *Prover) database(name string) (map[string][]string, error) {
	content, err := p.host.ReadFile(name)
	if err != nil {
		return nil, err
	}
	lines := make(map[string][]string)
	for line := range strings.Lines(string(content)) {
		if fields := strings.Split(strings.TrimSpace(line), ":"); len(fields) > 2 {
			lines[fields[0]] = fields
		}
	}
	return lines, nil
}

// keySet returns the trimmed lines of authorized_keys(5), without comments and blank lines.
func keySet(lines []string) map[string]bool {
	set := make(map[string]bool)
	for _, line := range lines {
		if line = strings.TrimSpace(line); cmp.Or(line, "#")[0] != '#' {
			set[line] = true
		}
	}
	return set
}
