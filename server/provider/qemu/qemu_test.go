package qemu

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/machines"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

func TestConfig(t *testing.T) {
	if err := (&Config{}).complete(); !errs.Is(err, errs.Invalid) {
		t.Errorf("no site: got %v, want an Invalid error", err)
	}
	c := Config{Site: host.Site{ClusterID: "c-1", DataDir: "data"}}
	if err := c.complete(); err != nil || c.Name != "qemu" || c.Spec == nil {
		t.Errorf("completed %+v, %v; want the name qemu and a default spec", c, err)
	}
}

func TestArguments(t *testing.T) {
	// An emulated machine that boots Provisionr's own image, which comes with a kernel.
	vm := machine{
		ID: "m-1", Name: "web-1", Dir: "/data, with a comma", Accelerator: tcg, CPUs: 2, MemoryMiB: 512,
		Disks: []string{"/data, with a comma/disk-0.qcow2", "/kept/1.qcow2"}, Kept: []uint32{2}, Link: "pvtx",
		Image: image.Image{Kernel: "/k", Append: "root=/dev/nvme0n1"},
	}
	args := vm.arguments("")
	valuesOf := func(flag string) (all []string) {
		for i, a := range args {
			if a == flag {
				all = append(all, args[i+1])
			}
		}
		return all
	}
	for flag, want := range map[string]string{
		"-accel": "tcg,thread=multi,tb-size=256", "-cpu": "qemu64", "-smp": "2", "-m": "512M", "-kernel": "/k", "-append": "root=/dev/nvme0n1",
		"-runas": fmt.Sprintf("%[1]d:%[1]d", host.IDBase("m-1")), "-netdev": "tap,id=net,script=no,downscript=no,ifname=pvtx",
	} {
		if diff := cmp.Diff([]string{want}, valuesOf(flag)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", flag, diff)
		}
	}
	// With the help text of a newer QEMU, -run-with replaces -runas.
	args = vm.arguments("user=uid:gid ditto, but use specified user-ID and group-ID instead")
	diff := cmp.Diff([]string{fmt.Sprintf("user=%[1]d:%[1]d", host.IDBase("m-1"))}, valuesOf("-run-with"))
	if diff != "" || valuesOf("-runas") != nil {
		t.Errorf("QEMU 10: -run-with (-want +got):\n%s\n-runas = %v, want none", diff, valuesOf("-runas"))
	}
	for _, flag := range []string{"-S", "-daemonize", "-nodefaults", "-no-user-config"} {
		if !slices.Contains(args, flag) {
			t.Errorf("the arguments lack %s", flag)
		}
	}
	var files []string
	for _, node := range valuesOf("-blockdev") {
		var n struct {
			Driver   string
			ReadOnly bool `json:"read-only"`
			File     struct{ Filename string }
		}
		if err := json.Unmarshal([]byte(node), &n); err != nil {
			t.Fatal(err)
		}
		files = append(files, fmt.Sprint(n.Driver, " ", n.ReadOnly, " ", n.File.Filename))
	}
	dir := vm.Dir + "/"
	wantFiles := []string{
		"qcow2 false " + dir + "disk.qcow2",
		"qcow2 false " + dir + "disk-0.qcow2",
		"qcow2 false /kept/1.qcow2",
		"raw true " + dir + "seed.iso",
	}
	if diff := cmp.Diff(wantFiles, files); diff != "" {
		t.Errorf("format, read-only flag and path of the disks (-want +got):\n%s", diff)
	}
	for _, want := range []string{"nvme,drive=data0,serial=data0", "virtio-blk-pci,drive=data1,serial=data1"} {
		if !slices.Contains(valuesOf("-device"), want) {
			t.Errorf("no %s in %v", want, valuesOf("-device"))
		}
	}
	// A user's image, which boots by itself.
	vm.Image = image.Image{}
	args = vm.arguments("")
	rootOnVirtio := slices.Contains(valuesOf("-device"), "virtio-blk-pci,drive=root,serial=root,bootindex=1")
	if valuesOf("-cpu")[0] != "max" || len(valuesOf("-kernel")) != 0 || !rootOnVirtio {
		t.Errorf("a user's image: got %v, want -cpu max, no -kernel and a virtio root disk", args)
	}
	vm.Accelerator = kvm
	if args = vm.arguments(""); valuesOf("-accel")[0] != "kvm" || valuesOf("-cpu")[0] != "host" {
		t.Errorf("with kvm: got %v, want -accel kvm and -cpu host", args)
	}
}

func TestUUID(t *testing.T) {
	id := uuid("m-1")
	if len(id) != 36 || id[14] != '8' || !strings.ContainsRune("89ab", rune(id[19])) {
		t.Errorf("uuid = %q, want a version 8 UUID", id)
	}
	if id != uuid("m-1") || id == uuid("m-2") {
		t.Errorf("uuid = %q, want it stable for one machine and different for another", id)
	}
}

// fakeQEMU returns a connection to a fake QMP server, which sends the greeting and then responds to each command with the lines in
// answers.
func fakeQEMU(t *testing.T, greeting string, answers map[string][]string) net.Conn {
	t.Helper()
	near, far := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if _, err := fmt.Fprintln(far, greeting); err != nil {
			return
		}
		for in := bufio.NewScanner(far); in.Scan(); {
			var c struct{ Execute string }
			if err := json.Unmarshal(in.Bytes(), &c); err != nil {
				t.Errorf("the client sent %s, want JSON", in.Bytes())
			}
			for _, line := range answers[c.Execute] {
				if _, err := fmt.Fprintln(far, line); err != nil {
					return
				}
			}
		}
	}()
	t.Cleanup(func() { _ = far.Close(); _ = near.Close(); <-done })
	return near
}

func TestQMP(t *testing.T) {
	const hello = `{"QMP": {"version": {}, "capabilities": []}}`
	ok := []string{`{"return": {}}`}
	m, err := greet(fakeQEMU(t, hello, map[string][]string{
		"qmp_capabilities": ok,
		"query-status":     {`{"timestamp": {}, "event": "RESUME"}`, `{"return": {"status": "running", "running": true}}`},
		"cont":             {`{"error": {"class": "GenericError", "desc": "no disk"}}`},
	}), time.Now().Add(qmpTimeout))
	if err != nil {
		t.Fatal(err)
	}
	if status, err := m.status(); err != nil || status != "running" {
		t.Errorf("status = %q, %v; want running", status, err)
	}
	if err := m.execute("cont", nil); err == nil || !strings.Contains(err.Error(), "no disk") {
		t.Errorf("a refused command: got %v, want QEMU's error", err)
	}
	for name, greeting := range map[string]string{"another protocol": "{}", "no protocol": "SSH-2.0", "too much": strings.Repeat("x", lineLimit+1)} {
		if _, err := greet(fakeQEMU(t, greeting, nil), time.Now().Add(qmpTimeout)); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

// A frozen QEMU accepts connections but never responds. That is not a crash, and must not delay List for long.
func TestCrashedDoesNotWait(t *testing.T) {
	p := &Provider{}
	var err error
	if p.Machines, err = machines.Open(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	dir := p.Machines.Path("m-1")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("unix", filepath.Join(dir, socketName))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	began := time.Now()
	if p.crashed(t.Context(), "m-1") {
		t.Error("silence is taken for a crash")
	}
	if took := time.Since(began); took < statusTimeout || took > qmpTimeout {
		t.Errorf("crashed took %v, want between %v and %v", took, statusTimeout, qmpTimeout)
	}
}

func TestDialLongPath(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("d", 100), strings.Repeat("e", 100))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := dial(t.Context(), dir); err == nil {
		t.Error("dial succeeded without a socket")
	}
	d, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("unix", fmt.Sprintf("/proc/self/fd/%d/%s", d.Fd(), socketName))
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		conn, err := listener.Accept()
		if err == nil {
			_, err = fmt.Fprint(conn, `{"QMP": {}}`+"\n"+`{"return": {}}`+"\n")
			buffer := make([]byte, 100)
			if n, readErr := conn.Read(buffer); readErr != nil || !strings.Contains(string(buffer[:n]), "qmp_capabilities") {
				err = fmt.Errorf("read %q, %w", buffer[:n], readErr)
			}
		}
		done <- err
	}()
	m, err := dial(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	for _, c := range []interface{ Close() error }{m.conn, listener, d} {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestTrim(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	if err := trim(path); err != nil {
		t.Errorf("no log: %v", err)
	}
	for _, size := range []int{0, logLimit, logLimit + 1, 3 * logLimit} {
		content := strings.Repeat("x", size) + "end"
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := trim(path); err != nil {
			t.Fatal(err)
		}
		want := content
		if len(content) > logLimit {
			want = content[len(content)-provider.ConsoleLimit:]
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("of %d bytes %d were kept, %v; want the last %d", len(content), len(got), err, len(want))
		}
	}
}

func TestAccelerator(t *testing.T) {
	flags := "processor\t: 0\nflags\t\t: fpu vmx sse\nbugs\t\t: svm\n"
	if !hasFlag(flags, "vmx") || hasFlag(flags, "svm") || hasFlag(flags, "ss") || hasFlag("", "vmx") {
		t.Error("hasFlag must match only whole words on the flags line")
	}
	for why, root := range map[string]fstest.MapFS{
		"":             {"proc/cpuinfo": {Data: []byte(flags)}, "dev/kvm": {}},
		"no /dev/kvm":  {"proc/cpuinfo": {Data: []byte(flags)}},
		"neither vmx":  {"proc/cpuinfo": {Data: []byte("flags\t: fpu\n")}, "dev/kvm": {}},
		"proc/cpuinfo": {},
	} {
		if possible, got := kvmPossible(root); possible != (why == "") || !strings.Contains(got, why) {
			t.Errorf("kvmPossible = %v, %q; want the reason %q", possible, got, why)
		}
	}
	if mib, err := parseAvailable("MemTotal: 1 kB\nMemAvailable:    2097152 kB\n"); mib != 2048 || err != nil {
		t.Errorf("parseAvailable = %d, %v; want 2048", mib, err)
	}
	for _, bad := range []string{"", "MemAvailable: x kB\n"} {
		if _, err := parseAvailable(bad); err == nil {
			t.Errorf("%q was parsed, want an error", bad)
		}
	}
}

func TestCheckSupported(t *testing.T) {
	sum := strings.Repeat("a", 64)
	debian := &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}
	for name, test := range map[string]struct {
		h  *provisionrv1.Hardware
		i  *provisionrv1.Image
		os *provisionrv1.OperatingSystem
		ok bool
	}{
		"nothing":       {ok: true},
		"debian":        {os: debian, ok: true},
		"newer release": {os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "13"}, ok: true},
		"other release": {os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "10"}},
		"own image":     {i: &provisionrv1.Image{Url: "/x", Sha256: sum}, os: &provisionrv1.OperatingSystem{Distribution: "rocky"}, ok: true},
		"without hash":  {i: &provisionrv1.Image{Url: "/x"}},
		"cloud's image": {i: &provisionrv1.Image{Id: "ami-1"}, os: debian},
		"arm64":         {h: &provisionrv1.Hardware{Architecture: "arm64"}},
		"a type":        {h: &provisionrv1.Hardware{Types: []string{"m7i.large"}}},
		"disks":         {h: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1}}}, ok: true},
		"no size":       {h: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{}}}},
		"encrypted":     {h: &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Encrypted: true}}},
		"kept":          {h: &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1, Keep: true}}}, ok: true},
		"kept root":     {h: &provisionrv1.Hardware{RootDisk: &provisionrv1.Disk{Keep: true}}},
	} {
		want := provider.Invalid
		if test.ok {
			want = ""
		}
		if err := checkSupported(test.h, test.i, test.os); provider.KindOf(err) != want {
			t.Errorf("%s: got %v, want error kind %q", name, err, want)
		}
	}
}

func TestRedact(t *testing.T) {
	for url, want := range map[string]string{
		"https://user:secret@host:1/a/b.qcow2?token=secret": "https://host:1/a/b.qcow2", "/a/b.img": "/a/b.img", "http://host": "http://host/",
	} {
		if got := redact(url); got != want {
			t.Errorf("redact(%s) = %s, want %s", url, got, want)
		}
	}
}

func TestRedactUnescapedPassword(t *testing.T) {
	for _, password := range []string{"hush/hush", "hush?hush", "hush#hush"} {
		if got := redact("https://user:" + password + "@example.com/x"); strings.Contains(got, "hush") {
			t.Errorf("the password is shown: %s", got)
		}
	}
}

func TestOldEmulatorsGetOneThread(t *testing.T) {
	for version, want := range map[string]string{"7.2.22": "single", "8.0.4": "single", "8.1.0": "multi", "10.0.2": "multi"} {
		if got := (machine{Accelerator: tcg}).accel("QEMU emulator version " + version); !strings.Contains(got, "thread="+want) {
			t.Errorf("QEMU %s gets %q, want thread=%s", version, got, want)
		}
	}
}
