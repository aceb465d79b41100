package host

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
)

// capSysTime is the number of CAP_SYS_TIME (capability.h).
const capSysTime = 25

// MaySetClock reports whether the machine may set its clock: whether CAP_SYS_TIME is in the bounding set of PID 1
// (proc_pid_status(5)). The capability has no effect in an unprivileged container, which maps only some user IDs (user_namespaces(7)).
func (h *Host) MaySetClock() (bool, error) {
	switch ids, err := h.ReadFile("/proc/1/uid_map"); {
	case errors.Is(err, fs.ErrNotExist): // The kernel has no user namespaces.
	case err != nil:
		return false, fmt.Errorf("cannot read capabilities: %w", err)
	case strings.Join(strings.Fields(string(ids)), " ") != "0 0 4294967295":
		return false, nil
	}
	status, err := h.ReadFile("/proc/1/status")
	if err != nil {
		return false, fmt.Errorf("cannot read capabilities: %w", err)
	}
	for line := range strings.Lines(string(status)) {
		if set, ok := strings.CutPrefix(line, "CapBnd:"); ok {
			bits, err := strconv.ParseUint(strings.TrimSpace(set), 16, 64)
			if err != nil {
				return false, fmt.Errorf("cannot read capabilities: %w", err)
			}
			return bits&(1<<capSysTime) != 0, nil
		}
	}
	return false, errors.New("cannot read capabilities: no CapBnd in /proc/1/status")
}
