//go:build machine

package e2e

import (
	"os/exec"
	"syscall"
)

// removeIfInterrupted removes the cluster and its machines if the test's process ends without cleaning up, as it does after Ctrl-C or
// a timeout. A shell in a session of its own waits until the kernel closes this process's end of a pipe.
func (d *dev) removeIfInterrupted() {
	d.t.Helper()
	const script = `cat; "$0" dev down --delete-protected --data "$1" && rm -rf --one-file-system "$2"`
	guard := exec.Command("sh", "-uc", script, binary("provisionr"), d.data(), d.dir)
	guard.Env = d.env()
	guard.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if _, err := guard.StdinPipe(); err != nil {
		d.t.Fatal(err)
	}
	if err := guard.Start(); err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() {
		_ = guard.Process.Kill()
		_ = guard.Wait()
	})
}
