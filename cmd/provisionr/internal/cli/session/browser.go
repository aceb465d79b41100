package session

import (
	"os"
	"os/exec"
	"runtime"
	"time"
)

// launchWait is how long to wait for the browser's launcher to fail. Some launchers do not exit until the browser does.
const launchWait = time.Second

// OpenBrowser shows a page with $BROWSER or the desktop's browser, and reports whether that seems to have worked.
func OpenBrowser(address string) bool {
	program := os.Getenv("BROWSER")
	switch {
	case program != "":
	case runtime.GOOS == "darwin":
		program = "open"
	case os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "":
		return false
	default:
		program = "xdg-open"
	}
	ended := make(chan error, 1)
	go func() { ended <- exec.Command(program, address).Run() }()
	select {
	case err := <-ended:
		return err == nil
	case <-time.After(launchWait):
		return true
	}
}
