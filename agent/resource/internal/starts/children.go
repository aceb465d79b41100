package starts

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/host/dpkg"
	"github.com/provisionr/provisionr/agent/resource/internal/shipped"
)

const (
	// rescanAfter is how long a search among a unit's processes is trusted while none of the codeSources changes.
	rescanAfter = time.Hour
	// maxAlike bounds how many processes of one program are searched, because a server may have thousands of equal workers.
	maxAlike = 4
)

// codeSources change when programs are installed: the databases of dpkg and rpm, and the directories of programs.
var codeSources = []string{
	dpkg.StatusPath, "/var/lib/rpm/rpmdb.sqlite", "/var/lib/rpm/rpmdb.sqlite-wal", "/var/lib/rpm/Packages",
	"/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin",
}

// replacedInChildren returns a replaced file that any process of the unit or its parts runs, or "". It reads /proc only after software
// was installed. The caller holds c.mu.
func (c *Code) replacedInChildren(ctx context.Context) (string, error) {
	var installed time.Time
	for _, source := range codeSources {
		installed = latest(installed, shipped.Modified(c.host, source))
	}
	for _, download := range c.downloads {
		installed = latest(installed, changeTime(c.host, download))
	}
	if installed.Equal(c.scannedFor) && time.Since(c.scanned) < rescanAfter {
		return "", nil
	}
	upgraded, upgradeErr := upgradeTime(c.host)
	pids, err := processesOf(ctx, c.host, c.unit)
	if err := errors.Join(upgradeErr, err); err != nil {
		return "", err
	}
	for _, pid := range pids {
		file, err := findMappedCode(c.host, pid, func(name string, gone bool) bool {
			if !gone || !isInstalled(name) {
				return false
			}
			// Some services build and run programs of their own below /opt.
			changed := changeTime(c.host, name)
			return changed.After(upgraded) && !(strings.HasPrefix(name, "/opt/") && changed.After(installed))
		})
		if err != nil || file != "" {
			return file, err
		}
	}
	c.scanned, c.scannedFor = time.Now(), installed
	return "", nil
}

// processesOf returns the processes that a restart of a unit would replace, with a few of each program.
func processesOf(ctx context.Context, h *host.Host, unit string) (pids []int, err error) {
	daemons, err := daemonsOf(ctx, h, unit)
	for _, d := range daemons {
		for _, pid := range fewOfEachProgram(h, h.Restarted(d)) {
			number, _ := strconv.Atoi(pid)
			pids = append(pids, number)
		}
	}
	return pids, err
}

func fewOfEachProgram(h *host.Host, pids []string) []string {
	alike := make(map[string]int)
	return slices.DeleteFunc(pids, func(pid string) bool {
		program := executable(h, pid)
		alike[program]++
		return alike[program] > maxAlike
	})
}
