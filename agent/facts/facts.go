package facts

import (
	"encoding/base64"
	"io/fs"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/ospolicy"
	"github.com/provisionr/provisionr/agent/resource/vpn"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxReason bounds the text that is reported from a file.
const maxReason = 1 << 10

// maxKey bounds a public key. A 16384-bit RSA key takes 2.8 KiB.
const maxKey = 4 << 10

// Collect returns the facts of a machine. Unavailable facts are left empty.
func Collect(h *host.Host) *agentv1.Facts {
	f := &agentv1.Facts{Architecture: runtime.GOARCH, Cpus: uint32(runtime.NumCPU()), OsRelease: prettyName(h)}
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		f.Kernel = unix.ByteSliceToString(name.Release[:])
	}
	f.MemoryMib = uint32(meminfoBytes(read(h, "/proc/meminfo"), "MemTotal") >> 20)
	f.SshHostKeys = hostKeys(h)
	if key, err := vpn.PublicKey(h); err == nil {
		f.VpnPublicKey = key
	}
	f.RebootRequired = clip(ospolicy.RebootRequired(h))
	return f
}

// read returns a file's text, which is empty if the file cannot be read.
func read(h *host.Host, name string) string {
	data, _ := h.ReadFile(name)
	return string(data)
}

// prettyName is PRETTY_NAME of os-release(5), which is at one of two places.
func prettyName(h *host.Host) string {
	content := read(h, "/etc/os-release")
	if content == "" {
		content = read(h, "/usr/lib/os-release")
	}
	for line := range strings.Lines(content) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), "PRETTY_NAME="); ok {
			return clip(strings.Trim(value, `"'`))
		}
	}
	return ""
}

// meminfoBytes returns a field of proc_meminfo(5).
func meminfoBytes(content, name string) uint64 {
	for line := range strings.Lines(content) {
		if fields := strings.Fields(line); len(fields) >= 2 && fields[0] == name+":" {
			kib, _ := strconv.ParseUint(fields[1], 10, 42)
			return kib << 10
		}
	}
	return 0
}

// hostKeys are the public keys of sshd, without comments, sorted.
func hostKeys(h *host.Host) []string {
	root, err := h.Open()
	if err != nil {
		return nil
	}
	defer root.Close()
	const dir = "etc/ssh"
	entries, err := fs.ReadDir(root.FS(), dir)
	if err != nil {
		return nil
	}
	var keys []string
	for _, e := range entries {
		if ok, _ := path.Match("ssh_host_*_key.pub", e.Name()); !ok {
			continue
		}
		fields := strings.Fields(read(h, path.Join(dir, e.Name())))
		if len(fields) < 2 || len(fields[0])+len(fields[1]) > maxKey {
			continue
		}
		// A report that is not UTF-8 cannot be sent, and would be tried again for ever.
		if _, err := base64.StdEncoding.DecodeString(fields[1]); err == nil && utf8.ValidString(fields[0]) {
			keys = append(keys, fields[0]+" "+fields[1])
		}
	}
	slices.Sort(keys)
	return keys
}

func clip(s string) string {
	return strings.ToValidUTF8(s[:min(len(s), maxReason)], "?")
}
