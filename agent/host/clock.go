package host

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// capSysTime is the number of CAP_SYS_TIME (capability.h).
const capSysTime = 25

// MaySetClock reports whether the machine may set its clock: whether CAP_SYS_TIME is in the bounding set of PID 1
// (proc_pid_status(5)).
func (h *Host) MaySetClock() (bool, error) {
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
