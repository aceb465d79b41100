package released

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/tools/txtar"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/desired/cache"
	agenthost "github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/link/identity"
)

// Each past release has a recording, testdata/VERSION/cluster.txtar, with which these tests check that an upgrade can read old data.
// These constants name the server's and the agent's data in it. Each other file is named after a command line, and contains its output.
const (
	serverFolder = "server.tar.gz"
	stateFolder  = "state.tar.gz"
	agentFolder  = "agent.tar.gz"
	agentState   = "agent.json"
)

// agentParts are the directories of a machine that belong to the agent.
var agentParts = []string{"etc/provisionr", "var/lib/provisionr-agent"}

// notPrinted matches the recorded output that may differ, as "VERSION PATH". blockUnrouted is withdrawn. Version 0.1.0 did not store which
// generation a machine has proven, so a pool is not up to date until its agents connect. The commands of the generated workflows
// have become backup steps, and expectObjects compares what those run.
var notPrinted = regexp.MustCompile(`\.blockUnrouted$|^0\.1\.0 \[web]\.status\.(ready|state)$| \[backups-[-a-z]+]\.spec\..*\.run\[\d]$`)

// The current server starts on the data directory of each release. Finishing the upgrade migrates the state, after which the server has
// every stored value and prints everything that the release printed.
//
// Safeguard: A cluster that any release stored opens with all its objects.
func TestServerFolder(t *testing.T) {
	for _, release := range releases(t) {
		t.Run(filepath.Base(release), func(t *testing.T) {
			recording := archive(t, filepath.Join(release, "cluster.txtar"))
			stored := replay(t, unpack(t, recording, serverFolder))
			m := start(t, unpack(t, recording, serverFolder), t.TempDir())
			// Until the upgrade is finished, the first pool's manifest must still match it. `plan` exits with an error if it finds changes.
			documents := strings.Split(history(t, "first.yaml"), "---\n")
			m.runWithStdin(documents[slices.IndexFunc(documents, func(d string) bool { return strings.Contains(d, "kind: Pool") })], "plan", "-f", "-")
			m.runWithStdin("", "cluster", "upgrade", "--finish", "--yes")
			m.expectObjects(stored, changedByUpgrade)
			for _, f := range recording.Files {
				if command, ok := strings.CutPrefix(f.Name, "provisionr "); ok {
					was, is := surface{}, surface{}
					was.addOutput(t, f.Name, string(f.Data))
					is.addOutput(t, f.Name, m.runWithStdin("", strings.Fields(command)...))
					for _, c := range was.breakingChanges(is) {
						if !notPrinted.MatchString(filepath.Base(release) + " " + c.part) {
							t.Error(c)
						}
					}
				}
			}
			m.checkZoneTransfer()
			// The recorded certificate authority can still issue certificates.
			m.runWithStdin("", "user", "issue-cert", "ann", "--out", t.TempDir())
		})
	}
}

// checkZoneTransfer transfers a signed zone with a TSIG key that is stored as a secret, which shows that the server can still decrypt
// secrets.
func (m *member) checkZoneTransfer() {
	m.Helper()
	const name, key, value = "lab.example.org.", "ns2.example.org.", transferKey
	query := new(dns.Msg).SetAxfr(name)
	query.SetTsig(key, dns.HmacSHA256, 300, time.Now().Unix())
	answers, err := (&dns.Transfer{TsigSecret: map[string]string{key: value}}).
		In(query, net.JoinHostPort("127.0.0.1", strconv.Itoa(int(m.ports.DNS))))
	if err != nil {
		m.Fatal(err)
	}
	types := map[uint16]int{}
	for a := range answers {
		if a.Error != nil {
			m.Fatalf("the transfer of %s: %v", name, a.Error)
		}
		for _, r := range a.RR {
			types[r.Header().Rrtype]++
		}
	}
	if types[dns.TypeA] == 0 || types[dns.TypeDNSKEY] == 0 || types[dns.TypeRRSIG] == 0 {
		m.Errorf("the zone %s has %v", name, types)
	}
}

// The current agent reads the identity and the cached desired state that each release's agent stored, without a server.
func TestAgentFolder(t *testing.T) {
	for _, release := range releases(t) {
		t.Run(filepath.Base(release), func(t *testing.T) {
			recording := archive(t, filepath.Join(release, "cluster.txtar"))
			dir := unpack(t, recording, agentFolder)
			id, err := identity.Open(identity.Config{Host: agenthost.Host{Root: dir}, Dir: agent.IdentityDir, Logger: slog.New(slog.DiscardHandler)})
			if err != nil || !id.Joined() {
				t.Errorf("want the recorded identity to load as a joined machine: %v", err)
			}
			was, is := surface{}, surface{}
			was.addOutput(t, "the desired state", string(file(t, recording, agentState)))
			is.addOutput(t, "the desired state", stateOf(t, dir))
			for _, what := range was.breakingChanges(is) {
				t.Error(what)
			}
		})
	}
}

// stateOf returns, as JSON, the desired state that is cached in an agent's root directory.
func stateOf(t *testing.T, dir string) string {
	t.Helper()
	c, err := cache.Open(filepath.Join(dir, agent.CacheDir), agent.Validate)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	state := c.Load()
	if state == nil {
		t.Fatal("the agent has no desired state")
	}
	text, err := json.Marshal(state)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var columns = regexp.MustCompile(` {3,}`)

// changeable matches the fields of JSON that must stay filled but may change: sentences for people, and the position in the log.
var changeable = regexp.MustCompile(`(\.(message|reason|next|effect|outlook\[\d+\])|^\.version\.index)$`)

// addOutput records the stable parts of a command's output under the key thing: every value if it is JSON, and otherwise the column
// headers in its first line.
func (s surface) addOutput(t *testing.T, thing, text string) {
	t.Helper()
	s.add(thing, "", "")
	if !strings.HasPrefix(text, "{") && !strings.HasPrefix(text, "[") {
		header, _, _ := strings.Cut(text, "\n")
		for _, c := range columns.Split(header, -1) {
			s.add(thing, c, "")
		}
		return
	}
	var value any
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("%s: %v", thing, err)
	}
	s.value(thing, "", value)
}

func (s surface) value(thing, at string, value any) {
	switch v := value.(type) {
	case map[string]any:
		for name, one := range v {
			s.value(thing, at+"."+name, one)
		}
	case []any:
		for i, one := range v {
			s.value(thing, fmt.Sprintf("%s[%s]", at, nameOf(one, i)), one)
		}
	case nil:
	default:
		if v != "" && changeable.MatchString(at) {
			v = "filled"
		}
		s.add(thing, strings.TrimPrefix(at, "."), fmt.Sprint(v))
	}
}

// nameOf is the name of an item of a list, or its place.
func nameOf(item any, place int) string {
	object, _ := item.(map[string]any)
	if metadata, ok := object["metadata"].(map[string]any); ok {
		object = metadata
	}
	if name, ok := object["name"].(string); ok {
		return name
	}
	return strconv.Itoa(place)
}

func file(t *testing.T, a *txtar.Archive, name string) []byte {
	t.Helper()
	for _, f := range a.Files {
		if f.Name == name {
			return f.Data
		}
	}
	t.Fatalf("no %s is recorded", name)
	return nil
}

// pack adds a folder to an archive.
func pack(t *testing.T, a *txtar.Archive, name, dir string) {
	t.Helper()
	var packed, text bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(z)
	if err := errors.Join(w.AddFS(os.DirFS(dir)), w.Close(), z.Close()); err != nil {
		t.Fatal(err)
	}
	for part := range slices.Chunk(packed.Bytes(), 120) {
		fmt.Fprintln(&text, base64.StdEncoding.EncodeToString(part))
	}
	a.Files = append(a.Files, txtar.File{Name: name, Data: text.Bytes()})
}

// unpack writes a folder of an archive to a temporary directory, which it returns.
func unpack(t *testing.T, a *txtar.Archive, name string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	z, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, bytes.NewReader(file(t, a, name))))
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			return dir
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, h.Name)
		if h.FileInfo().IsDir() {
			err = os.MkdirAll(path, 0o700)
		} else if data, readErr := io.ReadAll(r); readErr != nil {
			err = readErr
		} else {
			err = os.WriteFile(path, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
