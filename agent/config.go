package agent

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/confirm"
	"github.com/provisionr/provisionr/agent/converge/watch"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/link"
	"github.com/provisionr/provisionr/agent/resource/pkg"
	"github.com/provisionr/provisionr/agent/transfer"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Config of an Agent. All fields except Program are required.
type Config struct {
	Host    *host.Host
	Parts   Parts
	Version string
	// Program is the SHA-256 of the agent's executable. It is empty in simulations.
	Program []byte
	Logger  *slog.Logger
}

// Parts are the components of an agent that tests and simulations replace.
type Parts struct {
	// Resources returns the resources of a desired state. Required.
	Resources func(*desired.State, *host.Host) []converge.Resource
	// Adopt records what an agent of an earlier release changed without recording it. It is called at each start, before the first
	// run, with the cached desired state or nil. Optional.
	Adopt func(*desired.State, *host.Host) error
	// Losses returns the ports and logins that enforcing a state would cost. Optional.
	Losses func(context.Context, *desired.State, *host.Host) []string
	// Lockouts returns those losses that leave somebody no way to log in. Optional.
	Lockouts func(context.Context, *desired.State, *host.Host) []string
	// Prover creates the prover. Its argument returns the last finished run. Required.
	Prover func(last func(context.Context) (*converge.Run, error)) (Prover, error)
	// Reach tries a port of another machine for a server. Nil means by TCP.
	Reach func(ctx context.Context, address string, port uint32, connectOnly bool) *agentv1.Reach
	// Stub is the machine's name service. Nil means none.
	Stub Stub
	// OnMissingPeer gives the stub the function that fetches the members that it lacks. Nil means that nothing looks names up.
	OnMissingPeer func(awaitNames func())
	// Canary listens for the firewall's deny proof until ctx ends. Nil means none.
	Canary func(ctx context.Context, address, machineID string) error
	// Confirm listens on the agent's own port until ctx ends, and calls listening once it does. Nil means none.
	Confirm func(ctx context.Context, address, machineID string, listening func()) error
	// Timers outlive the agent. Nil means that changes are not confirmed, and the agent not upgraded.
	Timers confirm.Timers
	// ConfirmWithin is how long a change may take to be confirmed. Default: 30 s, which is the most.
	ConfirmWithin time.Duration
	// CheckEvery is the time between two full checks. Default: a minute.
	CheckEvery time.Duration
	// Watcher creates the watcher with its callbacks. If nil, only full checks find drift.
	Watcher func(touch func(...converge.Trigger), lost func()) (Watcher, error)
	// Facts collects facts about the machine. Optional.
	Facts func(*host.Host) *agentv1.Facts
	// Filesystems measures the root file system and the listed ones, for the facts. Optional.
	Filesystems func(*host.Host, []*agentv1.Filesystem) []*agentv1.FilesystemUsage
	// SSHPort returns the port that the machine itself gives sshd, or 0, for the facts. Optional.
	SSHPort func(*desired.State, *host.Host) uint32
	// SSHAccess applies the revocations of SSH certificates to sshd. Without it, they are ignored.
	SSHAccess bool
	// Updates lists the pending package updates. Optional.
	Updates *pkg.Updates
	// Resolve chooses the versions for a package lock. Optional.
	Resolve func(context.Context, *agentv1.MachineComponent, *agentv1.ResolvePackages) (*agentv1.Resolution, error)
	// Versions holds the versions of the pool's packages, for the facts. Optional.
	Versions *pkg.Versions
	// Examine runs the pool's health checks. Optional.
	Examine func(context.Context, *desired.State, *agentv1.Examine) (*agentv1.Examination, error)
	// InstallObstacle returns why a new machine could not install packages. Optional.
	InstallObstacle func(context.Context, *desired.State, *host.Host, []*agentv1.Package) (string, error)
	// Published proves the ports in the pool's endpoints. Optional.
	Published func(context.Context, *desired.State) []*agentv1.Proof
	// Commands runs operators' commands. If nil, all are refused.
	Commands link.Runner
	// Reclaim waits for the notice of a spot machine, given the kind of its provider. It returns nil if none can come any more. Optional.
	Reclaim func(ctx context.Context, kind string) *agentv1.Reclaim
	// Copy does the machine's part in copying kept disks: see [transfer.Rsync.Run]. Optional.
	Copy func(context.Context, transfer.Job) error
	// Dialer reaches the servers. Nil means TCP.
	Dialer link.Dialer
	// Shelf lets simulated agents share their membership: see [cache.Cache.Share]. Optional.
	Shelf *roster.Shelf
	// Settled is called after each run that changed something, so that memory can be released. Optional.
	Settled func()
}

// Stub is the machine's name service: package stub.
type Stub interface {
	// Set replaces the names that the stub answers.
	Set(*desired.State) error
	// Run serves until ctx ends, and returns nil then.
	Run(context.Context) error
}

// Watcher reports changes to what the agent manages. See package watch.
type Watcher interface {
	// Set replaces what is watched.
	Set([]converge.Trigger)
	// Run watches until ctx ends, and returns nil then.
	Run(context.Context) error
	// Status of each source.
	Status() []watch.Status
}

// noCommands refuses every command.
type noCommands struct{}

func (noCommands) Stream(context.Context, host.Command, io.Writer, io.Writer) (int, error) {
	return 0, errs.New(errs.Unsupported, "cannot run commands on this machine: remote commands are not supported")
}
