package reconciletest

import (
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// SetInstallObstacle sets the simulated agents' response when a server asks whether a new machine could install the pool's packages.
// obstacle is the reason why it could not, or "" if it could. err makes the request itself fail.
func (w *World) SetInstallObstacle(obstacle string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.installObstacle, w.installError = obstacle, err
}

func (w *World) checkInstall() (*agentv1.Answer, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return &agentv1.Answer{Kind: &agentv1.Answer_InstallObstacle{InstallObstacle: w.installObstacle}}, w.installError
}
