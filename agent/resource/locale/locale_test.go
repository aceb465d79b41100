package locale

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// archive returns a minimal locale archive that has only a header and a name table.
func archive(names ...string) []byte {
	b := make([]byte, headSize)
	binary.NativeEndian.PutUint32(b, archiveMagic)
	table := strings.Join(names, "\x00") + "\x00"
	binary.NativeEndian.PutUint32(b[offsetAt:], headSize)
	binary.NativeEndian.PutUint32(b[usedAt:], uint32(len(table)))
	return append(b, table...)
}

type machine struct {
	*testing.T
	host     host.Host
	commands *hosttest.Commands
}

// newMachine returns a fake host whose locale-gen adds each locale that is enabled in /etc/locale.gen to the locale archive.
func newMachine(t *testing.T) *machine {
	h, c, _ := hosttest.New(t)
	m := &machine{t, h, c}
	m.write("usr/share/i18n/SUPPORTED", "de_DE.UTF-8 UTF-8\nde_DE ISO-8859-1\nde_DE@euro ISO-8859-15\nsr_RS UTF-8\nsr_RS@latin UTF-8\n")
	m.write("etc/locale.gen", "# de_DE.UTF-8 UTF-8\nen_US.UTF-8 UTF-8")
	c.On("locale-gen", func(hosttest.Call) (host.Result, error) {
		var names []string
		for line := range strings.Lines(m.read("etc/locale.gen")) {
			if f := strings.Fields(line); !strings.HasPrefix(line, "#") {
				names = append(names, normalize(f[0]))
				if head, modifier, ok := strings.Cut(f[0], "@"); ok {
					names = append(names, normalize(head+"."+f[1]+"@"+modifier)) // as localedef does
				}
			}
		}
		m.write("usr/lib/locale/locale-archive", string(archive(names...)))
		return host.Result{}, nil
	})
	return m
}

func (m *machine) write(name, content string) {
	m.Helper()
	hosttest.Write(m, m.host, name, content)
}

func (m *machine) read(name string) string {
	m.Helper()
	b, err := os.ReadFile(filepath.Join(m.host.Root, name))
	if err != nil {
		m.Fatal(err)
	}
	return string(b)
}

func (m *machine) resource(distribution, name string) converge.Resource {
	return New(&desired.State{
		Machine: &agentv1.MachineComponent{Os: &agentv1.OperatingSystem{Distribution: distribution}}, Pool: &agentv1.PoolComponent{Locale: name},
	}, &m.host)[0]
}

// Apply must write LANG to the distribution's locale file, and run locale-gen only if the locale is not available yet.
func TestConverge(t *testing.T) {
	for _, c := range []struct {
		name, distribution, locale, wantFile, wantCommand string
		prepare                                           func(m *machine)
	}{
		{"built in", "debian", "C.UTF-8", "etc/default/locale", "", nil},
		{"generated", "debian", "de_DE.UTF-8", "etc/default/locale", "locale-gen", nil},
		{"other spelling", "ubuntu", "de_DE.utf8", "etc/default/locale", "locale-gen", nil},
		{"with modifier", "debian", "de_DE@euro", "etc/default/locale", "locale-gen", nil},
		{"in another script", "debian", "sr_RS@latin", "etc/default/locale", "locale-gen", nil},
		{"in another script, with its character set", "debian", "sr_RS.UTF-8@latin", "etc/default/locale", "locale-gen", nil},
		{"in the archive", "debian", "de_DE.UTF-8", "etc/default/locale", "", func(m *machine) {
			m.write("usr/lib/locale/locale-archive", string(archive("C.utf8", "de_DE.utf8")))
		}},
		{"directory of a language pack", "fedora", "de_DE.UTF-8", "etc/locale.conf", "", func(m *machine) { m.write("usr/lib/locale/de_DE.utf8/LC_TIME", "") }},
		{"link to the new place", "debian", "C.UTF-8", "etc/locale.conf", "", func(m *machine) {
			m.write("etc/default/x", "")
			if err := os.Symlink("../locale.conf", filepath.Join(m.host.Root, "etc/default/locale")); err != nil {
				m.Fatal(err)
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newMachine(t)
			if c.prepare != nil {
				c.prepare(m)
			}
			r := m.resource(c.distribution, c.locale)
			if d, err := r.Check(t.Context()); err != nil || d.Empty() || strings.Contains(d.Diff, "not generated") != (c.wantCommand != "") {
				t.Errorf("Check before Apply = %q, %v, want a diff that says whether the locale must be generated", d.Diff, err)
			}
			if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
			}
			if got := m.read(c.wantFile); got != "LANG="+c.locale+"\n" {
				t.Errorf("%s: %q, want LANG=%s", c.wantFile, got, c.locale)
			}
			if got := strings.Join(m.commands.Lines(), "; "); got != c.wantCommand {
				t.Errorf("ran %q, want %q", got, c.wantCommand)
			}
			if got := r.Traits().Triggers; len(got) != 1 || got[0].Name != "/"+c.wantFile {
				t.Errorf("triggers = %v, want only /%s", got, c.wantFile)
			}
		})
	}
}

func TestUnavailableLocaleFailsAndIsNotSet(t *testing.T) {
	m := newMachine(t)
	if err := m.resource("debian", "xx_XX.UTF-8").Apply(t.Context()); !errs.Is(err, errs.NotFound) {
		t.Errorf("unknown locale: %v, want NotFound", err)
	}
	m.commands.Answer("locale-gen", "")
	if err := m.resource("debian", "de_DE.UTF-8").Apply(t.Context()); err == nil || !strings.Contains(err.Error(), "did not make it") {
		t.Errorf("got %v, want an error that locale-gen did not generate the locale", err)
	}
	if err := os.Remove(filepath.Join(m.host.Root, "usr/share/i18n/SUPPORTED")); err != nil {
		t.Fatal(err)
	}
	if err := m.resource("fedora", "de_DE.UTF-8").Apply(t.Context()); !errs.Is(err, errs.NotFound) || !strings.Contains(errs.HintOf(err), "glibc-langpack-de") {
		t.Errorf("no sources: %v, want NotFound with a hint about the language pack", err)
	}
	if _, err := os.Stat(filepath.Join(m.host.Root, "etc/default/locale")); !os.IsNotExist(err) {
		t.Errorf("a locale that is not there was set: %v", err)
	}
}

func FuzzArchived(f *testing.F) {
	f.Add(archive("C.utf8", "de_DE.utf8"), "de_DE.utf8")
	f.Add(archive()[:20], "x")
	f.Fuzz(func(t *testing.T, data []byte, name string) {
		has, err := archiveContains(bytes.NewReader(data), name)
		if err != nil || has && !bytes.Contains(data, []byte(name)) {
			t.Errorf("got %v, %v, want no error, and true only if the data contains the name", has, err)
		}
	})
}

func TestOtherSettingsStay(t *testing.T) {
	m := newMachine(t)
	m.write("etc/default/locale", "LC_TIME=de_DE.UTF-8\nLANG=\"en_US.UTF-8\"\n")
	r := m.resource("debian", "C.UTF-8")
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := m.read("etc/default/locale"); got != "LANG=C.UTF-8\nLC_TIME=de_DE.UTF-8\n" {
		t.Errorf("got %q, want the new LANG and the old LC_TIME", got)
	}
	if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
	}
}

func TestSettingBeforeLangIsNoDrift(t *testing.T) {
	m := newMachine(t)
	m.write("etc/default/locale", "LC_PAPER=C\nLANG=C.UTF-8\n")
	if d, err := m.resource("debian", "C.UTF-8").Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("got %q, %v, want no difference", d.Diff, err)
	}
}

// Setting a locale and then removing it from the manifest restores the original LANG, but keeps the LC_PAPER line that someone added
// meanwhile. In the table, "" means that the file does not exist.
func TestOriginalLangIsRestored(t *testing.T) {
	for before, after := range map[string]string{"": "", "LANG=en_US.UTF-8\nLC_TIME=C\n": "LANG=en_US.UTF-8\nLC_TIME=C\nLC_PAPER=C\n"} {
		m := newMachine(t)
		if before != "" {
			m.write("etc/default/locale", before)
		}
		for _, name := range []string{"C.UTF-8", ""} {
			r := m.resource("debian", name)
			if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("after %q: %q, %v", name, d.Diff, err)
			}
			if before != "" && name != "" {
				m.write("etc/default/locale", m.read("etc/default/locale")+"LC_PAPER=C\n") // by somebody else
			}
		}
		now, err := os.ReadFile(filepath.Join(m.host.Root, "etc/default/locale"))
		if string(now) != after || (after == "") != os.IsNotExist(err) {
			t.Errorf("restored file = %q, %v, want %q", now, err, after)
		}
	}
}
