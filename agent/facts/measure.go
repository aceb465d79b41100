package facts

import (
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxFilesystems bounds the file systems in a measurement.
const maxFilesystems = 32

// Measure returns the machine's clock and resource usage. What cannot be read is left empty.
func Measure(h *host.Host) *agentv1.Measurement {
	meminfo := read(h, "/proc/meminfo")
	m := &agentv1.Measurement{MemoryBytes: meminfoBytes(meminfo, "MemTotal"), MemoryAvailableBytes: meminfoBytes(meminfo, "MemAvailable")}
	load, _, _ := strings.Cut(read(h, "/proc/loadavg"), " ")
	m.Load, _ = strconv.ParseFloat(load, 64)
	m.Filesystems = usage(h, localMounts(read(h, "/proc/1/mounts")))
	m.Time = timestamppb.Now()
	return m
}

// localMounts returns / and the first mount point of each other disk in proc_pid_mounts(5). It leaves out network file systems,
// on which statfs(2) can block.
func localMounts(mounts string) []string {
	paths, devices := []string{"/"}, map[string]bool{}
	for line := range strings.Lines(mounts) {
		f := strings.Fields(line)
		if len(f) < 3 || devices[f[0]] || !slices.Contains([]string{"ext3", "ext4", "xfs", "btrfs", "zfs"}, f[2]) {
			continue
		}
		devices[f[0]] = true
		if path := strings.ReplaceAll(f[1], `\040`, " "); !slices.Contains(paths, path) && len(paths) < maxFilesystems {
			paths = append(paths, path)
		}
	}
	return paths
}
