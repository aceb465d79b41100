package prove

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/download"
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

// packages checks presence, version and hold in dpkg's database. On systems without dpkg, the resource's check decides. So it does
// for the origin, which it records at installation: a repository may since have dropped the installed version.
func (p *Prover) packages(s *desired.State) verdict {
	wanted := s.Pool.GetPackages()
	content, err := p.host.ReadFile(dpkgStatus)
	if errors.Is(err, fs.ErrNotExist) || len(wanted) == 0 {
		return nothing
	}
	const expected = "packages as desired"
	if err != nil {
		return blind(expected, err)
	}
	found, provided := stanzas(content)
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

// lists returns a repository's release files in apt's lists directory. Their names start with the URI, without scheme and user.
func (p *Prover) lists(r *agentv1.Repository) []string {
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
			if strings.HasPrefix(e.Name(), prefix) && strings.HasSuffix(e.Name(), "Release") {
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
	if _, err := p.host.ReadFile(dpkgStatus); errors.Is(err, fs.ErrNotExist) {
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
		kept := p.lists(r)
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

// downloads hashes what was fetched, and names the directories in which repairs have kept files.
func (p *Prover) downloads(wanted []*agentv1.Download) verdict {
	const expected = "downloads as desired"
	root, err := p.host.Open()
	if err != nil {
		return blind(expected, err)
	}
	defer root.Close()
	var wrong, aside []string
	for _, d := range wanted {
		place := p.host.Resolve(d.Path) // A parent directory may be a package's symbolic link.
		kept, _ := fs.Glob(root.FS(), strings.TrimPrefix(place, "/")+download.AddedSuffix+"*")
		for _, dir := range kept {
			aside = append(aside, "/"+dir)
		}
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
	return mismatch(expected, wrong, repairs).noting("files were set aside in", aside)
}

// files compares literal content and link targets, and only the file type of everything else. It does not read secrets.
func (p *Prover) files(s *desired.State) verdict {
	if len(s.Pool.GetFiles()) == 0 {
		return nothing
	}
	const expected = "files as desired"
	root, err := p.host.Open()
	if err != nil {
		return blind(expected, err)
	}
	defer root.Close()
	var wrong []string
	for _, f := range s.Pool.GetFiles() {
		place := p.host.Resolve(f.Path)
		info, err := root.Lstat(strings.TrimPrefix(place, "/"))
		missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
		switch {
		case missing && f.GetAbsent():
			continue
		case missing:
			wrong = append(wrong, f.Path+" is missing")
			continue
		case err != nil:
			wrong = append(wrong, f.Path+" cannot be inspected")
			continue
		}
		switch source := f.Source.(type) {
		case *agentv1.File_Absent:
			wrong = append(wrong, f.Path+" is there")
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
	return mismatch(expected, wrong, repairs)
}
