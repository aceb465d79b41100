package hadoop

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/provisionr/provisionr/agent/prove"
)

const (
	// hadoopTimeout replaces Timeout for proofs that start programs or ask a JVM, on machines that jobs keep busy.
	hadoopTimeout = 30 * time.Second
	// minOpenFiles and minProcesses cover a DataNode's 4096 transfers (dfs.datanode.max.transfer.threads), each with two threads,
	// two sockets and two files.
	minOpenFiles = 16384
	minProcesses = 16384
	// maxSwappiness is the end of the range that Cloudera recommends.
	maxSwappiness = 10
)

// daemonLimits verifies the limits on open files and processes of the running Hadoop daemons.
func daemonLimits(_ context.Context, p *prove.Round, h *installation) prove.Verdict {
	var wrong []string
	for _, daemon := range slices.Sorted(maps.Keys(h.pids)) {
		limits, err := p.Host.ReadFile(fmt.Sprintf("/proc/%d/limits", h.pids[daemon]))
		if err != nil {
			continue // It has just ended.
		}
		require := func(what string, least int, symptom string) {
			soft, _, _ := strings.Cut(prove.Between(string(limits), "Max "+what, "\n"), " ")
			if n, err := strconv.Atoi(soft); err == nil && n < least {
				wrong = append(wrong, fmt.Sprintf("the %s may have %d %s, and will fail under load with %q", daemon, n, what, symptom))
			}
		}
		require("open files", minOpenFiles, "Too many open files")
		require("processes", minProcesses, "OutOfMemoryError: unable to create native thread")
	}
	return prove.Mismatch(fmt.Sprintf("each daemon may have %d open files and %d processes", minOpenFiles, minProcesses), wrong,
		"raise nofile and nproc in the limits of the daemons' account")
}

// yarnDisks proves that a NodeManager's directories are below the usage at which it stops accepting containers.
func yarnDisks(_ context.Context, p *prove.Round, h *installation) prove.Verdict {
	const property = "yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage"
	threshold, err := strconv.ParseFloat(h.site.get(property, "90"), 64)
	if err != nil {
		return prove.Failed("a percentage", property+" is not a number", "correct yarn-site.xml")
	}
	expected := fmt.Sprintf("YARN's directories are at most %g%% full", threshold)
	if h.pids[nodeManager] == 0 {
		return prove.Proven(expected, "no NodeManager runs here")
	}
	var wrong []string
	for _, kind := range []string{"local-dirs", "log-dirs"} {
		for dir := range strings.SplitSeq(h.site.get("yarn.nodemanager."+kind, h.site.get("hadoop.tmp.dir", "/tmp")), ",") {
			dir = path.Join("/", strings.TrimPrefix(strings.TrimSpace(dir), "file:"))
			if used, err := percentUsed(p, dir); err != nil {
				wrong = append(wrong, fmt.Sprintf("%s: %v", dir, err))
			} else if used > threshold {
				wrong = append(wrong, fmt.Sprintf(`%s is %.0f%% full: the NodeManager reports "%s usable space is below configured utilization percentage"`, dir, used, kind))
			}
		}
	}
	return prove.Mismatch(expected, wrong, "free space or add workers; without healthy nodes, jobs stay in the state ACCEPTED")
}

// percentUsed measures the file system on which a directory is or will be. Like YARN, it counts reserved blocks as used.
func percentUsed(p *prove.Round, dir string) (float64, error) {
	var st syscall.Statfs_t
	err := syscall.Statfs(filepath.Join(p.Host.Root, dir), &st)
	if errors.Is(err, fs.ErrNotExist) && dir != "/" {
		return percentUsed(p, path.Dir(dir))
	}
	return 100 - 100*float64(st.Bavail)/float64(max(st.Blocks, 1)), err
}

func swappiness(p *prove.Round) prove.Verdict {
	expected := fmt.Sprintf("vm.swappiness is at most %d", maxSwappiness)
	content, err := p.Host.ReadFile("/proc/sys/vm/swappiness")
	if err != nil {
		return prove.Unprovable(expected, "it cannot be read", "see whether /proc is mounted")
	}
	value := strings.TrimSpace(string(content))
	if n, err := strconv.Atoi(value); err != nil || n > maxSwappiness {
		return prove.Failed(expected, value+`: a swapped daemon logs "Detected pause in JVM or host machine"`, `set sysctl: {vm.swappiness: "1"}`)
	}
	return prove.Proven(expected, value)
}
