package agent

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/converge/confirm"
	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/converge/watch"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/desired/cache"
	"github.com/provisionr/provisionr/agent/desired/programs"
	"github.com/provisionr/provisionr/agent/desired/secrets"
	"github.com/provisionr/provisionr/agent/facts"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/link"
	"github.com/provisionr/provisionr/agent/link/identity"
	"github.com/provisionr/provisionr/agent/resource/pkg"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/agent/task"
	"github.com/provisionr/provisionr/agent/transfer"
	"github.com/provisionr/provisionr/agent/upgrade"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/roster"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Paths, relative to the host's root.
const (
	IdentityDir   = "/var/lib/provisionr-agent/identity"
	CacheDir      = "/var/lib/provisionr-agent/cache"
	RunDir        = "/run/provisionr-agent"
	StatusPath    = RunDir + "/status.json"
	bootIDPath    = RunDir + "/boot_id"
	kernelBootID  = "/proc/sys/kernel/random/boot_id"
	containerMark = "/run/systemd/container"
)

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

// Config of an Agent. All fields except Program are required.
type Config struct {
	Host    *host.Host
	Parts   Parts
	Version string
	// Program is the SHA-256 of the agent's executable. It is empty in simulations.
	Program []byte
	Logger  *slog.Logger
}

// Agent manages one machine. Create it with New and call Run once.
type Agent struct {
	config   Config
	identity *identity.Identity
	cache    *cache.Cache
	link     *link.Link
	runner   *converge.Runner
	reporter *reporter
	proofs   *proofs
	status   *statusFile
	secrets  *secrets.Store
	programs *programs.Store
	upgrader *upgrade.Upgrader // nil without timers
	watcher  Watcher           // may be nil
	outbox   *link.Outbox
	tasks    *task.Tasks
	vitals   *vitals.Monitor

	settling  settling
	holding   holding
	copying   copying
	watched   watched
	resources resourceLog
	activity  facts.Activity

	state   atomic.Pointer[desired.State]
	lastRun atomic.Pointer[converge.Run]
	// sshAccess has the newest revocations of SSH certificates, and sshChanged is signalled when they arrive.
	sshAccess  atomic.Pointer[agentv1.SshAccess]
	sshChanged chan struct{}
	// linked is signalled when a session starts.
	linked chan struct{}
	// spot receives the kind of a spot machine's provider.
	spot chan string
	// ending is closed when the agent shuts down.
	ending chan struct{}
	// canary and confirming are the listeners on the machine's address.
	canary, confirming *listener
	// desiredMu serializes changes of the desired state.
	desiredMu sync.Mutex
	// received is the state without the machine's own audit mode. desiredMu guards it.
	received *desired.State
	// leaving is held while the machine's settings are restored.
	leaving sync.Mutex
}

// New opens what is on disk and wires the parts.
func New(c Config) (*Agent, error) {
	if c.Host == nil || c.Parts.Resources == nil || c.Parts.Prover == nil || c.Logger == nil {
		return nil, errs.New(errs.Internal, "cannot make agent: a required field is missing")
	}
	if c.Parts.Commands == nil {
		c.Parts.Commands = noCommands{}
	}
	a := &Agent{config: c, ending: make(chan struct{}), linked: make(chan struct{}, 1), outbox: link.NewOutbox()}
	a.spot, a.sshChanged = make(chan string, 1), make(chan struct{}, 1)
	a.tasks = task.New(c.Host, c.Parts.Commands, c.Logger)
	a.vitals = vitals.New(c.Host, a.unitChanged)
	boot, err := bootID(*c.Host)
	if err != nil {
		return nil, err
	}
	if a.identity, err = identity.Open(identity.Config{Host: *c.Host, Dir: IdentityDir, Logger: c.Logger}); err != nil {
		return nil, err
	}
	prover, err := c.Parts.Prover(func(context.Context) (*converge.Run, error) { return a.lastRun.Load(), nil })
	if err != nil {
		return nil, err
	}
	a.reporter = newReporter(c.Version, func(r *agentv1.Report) { a.outbox.Put(masked(c.Host, r)) }, a.identity.Skew)
	a.status = newStatusFile(c.Host, Status{Version: c.Version, Machine: a.identity.MachineID()}, func(err error) {
		c.Logger.Warn("cannot write the status file", "error", err)
	})
	a.proofs = newProofs(prover, &a.state, a.settling.now)
	a.proofs.last, a.proofs.done, a.proofs.examine = a.lastRun.Load, a.proven, c.Parts.Examine
	a.proofs.published = c.Parts.Published
	if a.cache, err = cache.Open(filepath.Join(c.Host.Root, CacheDir), Validate); err != nil {
		return nil, err
	}
	if c.Parts.Shelf != nil {
		a.cache.Share(c.Parts.Shelf)
	}
	if err := a.wire(boot); err != nil {
		return nil, errors.Join(err, a.cache.Close())
	}
	return a, nil
}

// wire creates the components that depend on each other.
func (a *Agent) wire(boot string) (err error) {
	c := a.config
	a.link, err = link.New(link.Config{
		Identity: a.identity, Store: a.cache, Outbox: a.outbox, Runner: maskedJournal{c.Parts.Commands, c.Host},
		Desired: a.setDesired, Verify: a.verify, Ask: a.handleRequest, Stored: a.reporter.stored, SSHAccess: a.offerSSHAccess,
		Dialer: c.Parts.Dialer, Connected: a.connected, AgentVersion: c.Version, Program: c.Program, BootID: boot, Logger: c.Logger,
	})
	if err != nil {
		return err
	}
	if c.Parts.OnMissingPeer != nil {
		c.Parts.OnMissingPeer(a.link.AwaitNames)
	}
	c.Host.Stored = a.link.Files()
	a.secrets, a.programs = secrets.New(c.Host, a.link.Secrets), programs.New(c.Host, a.link)
	a.canary, a.confirming = newListener("canary", c.Parts.Canary), newListener("confirmations", nil)
	if c.Parts.Confirm != nil {
		a.confirming.serve = func(ctx context.Context, address, machineID string) error {
			return c.Parts.Confirm(ctx, address, machineID, func() { a.confirming.began(address) })
		}
	}
	runner := converge.Config{Done: a.handleRun, Now: a.reporter.applying, Exempt: a.neededAtBoot, Interval: c.Parts.CheckEvery, Logger: c.Logger}
	if c.Parts.Timers != nil {
		if runner.Confirm, err = a.confirmer(); err != nil {
			return err
		}
		a.upgrader, err = upgrade.New(upgrade.Config{Host: c.Host, Programs: a.programs, Timers: c.Parts.Timers, Running: running(), BootID: boot, Logger: c.Logger})
		if err != nil {
			return err
		}
	}
	if a.runner, err = converge.New(runner); err != nil {
		return err
	}
	if c.Parts.Watcher != nil {
		if a.watcher, err = c.Parts.Watcher(a.touch, a.missed); err != nil {
			return err
		}
		a.status.sources = a.watcher.Status
	}
	return nil
}

// noCommands refuses every command.
type noCommands struct{}

func (noCommands) Stream(context.Context, host.Command, io.Writer, io.Writer) (int, error) {
	return 0, errs.New(errs.Unsupported, "cannot run commands on this machine: remote commands are not supported")
}

// bootID returns an ID that changes with each boot. A container shares the kernel's ID with its host, so it gets a random one,
// stored in /run.
func bootID(h host.Host) (string, error) {
	if err := h.MkdirAll(RunDir, 0o755); err != nil {
		return "", errs.New(errs.Internal, "cannot make %s: %w", RunDir, err)
	}
	if _, err := h.ReadFile(containerMark); errors.Is(err, fs.ErrNotExist) {
		if id, err := h.ReadFile(kernelBootID); err == nil {
			return strings.TrimSpace(string(id)), nil
		}
	}
	if id, err := h.ReadFile(bootIDPath); err == nil && len(id) > 0 {
		return strings.TrimSpace(string(id)), nil
	}
	id := rand.Text()
	if err := h.WriteFile(bootIDPath, []byte(id+"\n"), host.Attributes{}); err != nil {
		return "", errs.New(errs.Internal, "cannot write boot id: %w", err)
	}
	return id, nil
}

// Run manages the machine until ctx ends, and then returns nil. It may be called once.
func (a *Agent) Run(ctx context.Context) error {
	defer func() {
		if err := a.cache.Close(); err != nil {
			a.config.Logger.Warn("cannot close the cache", "error", err)
		}
	}()
	defer a.tasks.Close()
	defer a.setCopy(nil, "")
	a.undoUnconfirmed(ctx)
	s := a.cache.Load()
	if s != nil && s.Machine.MachineId != a.identity.MachineID() {
		s = nil
	}
	if a.config.Parts.Adopt != nil {
		if err := a.config.Parts.Adopt(s, a.config.Host); err != nil {
			a.config.Logger.Error("cannot record the changes of an earlier agent", "error", err)
		}
	}
	if s != nil {
		a.config.Logger.Info("converging from the cache", "generation", s.PoolGeneration)
		a.setDesired(s)
	}
	loop, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	context.AfterFunc(loop, func() { close(a.ending) })
	var loops sync.WaitGroup
	for _, run := range []func(context.Context) error{
		a.link.Run, a.runner.Run, a.proofs.run, a.tasks.Run, a.watch, a.watchDisks, a.handleSessions, a.serveNames,
		a.listen(a.canary), a.listen(a.confirming), a.watchReclaim, a.tendBackups, a.keepSSHAccess,
	} {
		loops.Go(func() {
			if err := run(loop); err != nil {
				cancel(err)
			}
		})
	}
	loops.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(loop)
}

// setDesired installs a desired state. Only a new hash causes a new plan. With the same hash, it only updates DNS answers
// and whether the machine has its turn.
func (a *Agent) setDesired(s *desired.State) {
	a.desiredMu.Lock()
	defer a.desiredMu.Unlock()
	if s.Machine.MachineId != a.identity.MachineID() {
		a.reporter.failed(errs.New(errs.Invalid, "cannot use desired state: it is for machine %s", s.Machine.MachineId))
		return
	}
	// A hold begins before a new plan can run, and ends when the old one no longer can.
	if s.Hold != nil {
		a.setHold(s.Hold)
	} else {
		defer a.setHold(nil)
	}
	old := a.state.Load()
	same := old != nil && bytes.Equal(old.Hash, s.Hash)
	if same && bytes.Equal(old.Revision, s.Revision) && old.Wait == s.Wait {
		return
	}
	a.setCopy(s.Machine.GetCopy(), s.Machine.GetAddress())
	s = besideCopy(s)
	s.Secrets, s.Programs, s.HostCertifier, s.Initializations = a.secrets.For(s), a.programs.For(s), a.link, a.link
	s.ServiceCertifier, s.Vitals = a.link, a.vitals
	a.received = s
	if err := a.decideAudit(s); err != nil {
		a.config.Logger.Error("cannot record whether the machine only audits", "error", err)
	}
	s = audited(s, a.config.Host)
	a.state.Store(s)
	if a.config.Parts.Stub != nil {
		if err := a.config.Parts.Stub.Set(s); err != nil {
			a.config.Logger.Error("cannot answer names of the desired state", "error", err)
		}
	}
	if same {
		a.runner.SetWait(s.Wait)
		return
	}
	a.config.Logger.Info("new desired state", "generation", s.PoolGeneration)
	a.canary.move(s.Machine)
	a.confirming.move(s.Machine)
	a.noteSpot(s.Machine)
	if err := a.setPlan(s); err != nil {
		a.config.Logger.Error("cannot run the desired state", "error", err)
		a.reporter.failed(err)
	}
}

// setPlan passes the state's resources to the watcher and the runner. It turns a panic into an error, because the state is cached and
// would crash the agent at every start, before a server could replace it.
func (a *Agent) setPlan(s *desired.State) (err error) {
	defer recoverAsError(&err)
	resources := a.config.Parts.Resources(s, a.config.Host)
	// Watch before the first check, so that no change is missed.
	a.watchResources(converge.Triggers(resources))
	a.vitals.Set(s.Machine.GetName(), s.Pool.GetServices())
	return a.runner.Set(converge.Plan{Resources: resources, Epoch: s, Audit: s.Pool.GetAudit(), Wait: s.Wait})
}

// recoverAsError, when deferred, turns a panic into an error.
func recoverAsError(err *error) {
	if p := recover(); p != nil {
		*err = errs.New(errs.Internal, "defect: %v", p)
	}
}

// connected is called with the server's address when a session starts, and with "" when it ends.
func (a *Agent) connected(server string) {
	a.status.connected(server)
	if server == "" {
		a.saveCache() // From now on, nobody can tell the names again.
		return
	}
	a.reporter.connected()
	a.reportFacts(true)
	notify(a.linked)
}

// notify signals a channel that has room for one signal, unless one is pending.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// handleRun reports a finished run and schedules proofs.
func (a *Agent) handleRun(r converge.Report) {
	before := a.lastRun.Swap(r.Run)
	if (before == nil || before.AwaitsLock()) && !r.Run.AwaitsLock() {
		// Once a run is reported that did not wait for the package lock, the machine may serve.
		if err := a.config.Host.Remove(cloudinit.FirstBootPath); err != nil {
			a.config.Logger.Warn("cannot record the end of the first boot", "error", err)
		}
	}
	s, _ := r.Epoch.(*desired.State)
	a.proofs.applied.Store(s)
	a.status.recordRun(r)
	a.resources.recordRun(r.Run)
	a.recordBoot(r.Run)
	a.refreshVersions(s)
	a.reporter.done(r)
	if r.Run.Err() == nil {
		a.copying.matches(s)
		if err := service.Prune(a.config.Host); err != nil {
			a.config.Logger.Warn("cannot remove the copies of earlier files", "error", err)
		}
	}
	if len(r.Changes) > 0 || r.Run.Checked == len(r.Run.Outcomes) {
		a.reportFacts(false)
	}
	if wait := a.settling.recordRun(r); wait > 0 {
		time.AfterFunc(wait, a.proofs.requestRound)
	}
	// A resource that recovered by itself is not listed in r.Changes.
	recovered := before != nil && before.Err() != nil && r.Run.Err() == nil
	if s != nil && (r.First || recovered) && r.Run.Err() == nil {
		if err := a.secrets.Prune(s); err != nil {
			a.config.Logger.Warn("cannot remove old secrets", "error", err)
		}
	}
	waitEnded := before != nil && before.AwaitsOthers() && !r.Run.AwaitsOthers()
	if r.First || recovered || waitEnded || r.Unrepaired || len(r.Changes) > 0 {
		a.proofs.requestRound()
		if a.config.Parts.Settled != nil {
			a.config.Parts.Settled()
		}
	}
}

func (a *Agent) proven(set []*agentv1.Proof, all bool, hash []byte) {
	a.reporter.proven(set, all, hash)
	a.status.proven(set)
}

// verify runs a full check and all proofs, on request.
func (a *Agent) verify(ctx context.Context) {
	if a.state.Load() == nil {
		return
	}
	if _, err := a.runner.Now(ctx); err != nil {
		return
	}
	a.reportFacts(false)
	a.proofs.prove(ctx, true)
}

// serveNames runs the DNS stub and restarts it after a failure. Convergence does not depend on it.
func (a *Agent) serveNames(ctx context.Context) error {
	if a.config.Parts.Stub != nil {
		a.supervise(ctx, "name service", a.config.Parts.Stub.Run)
	}
	return nil
}

// startService supervises a service in the background. stop ends it and waits for it.
func (a *Agent) startService(ctx context.Context, name string, serve func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { a.supervise(ctx, name, serve) })
	return func() {
		cancel()
		running.Wait()
	}
}

// supervise runs a service until ctx ends, and restarts it after failures with a back-off from 1 s to 60 s.
func (a *Agent) supervise(ctx context.Context, name string, serve func(context.Context) error) {
	retry := time.Second
	for {
		began := time.Now()
		err := serve(ctx)
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > time.Minute {
			retry = time.Second
		}
		a.config.Logger.Error("a service of the agent ended", "service", name, "error", err, "retry", retry)
		if !times.Sleep(ctx, retry) {
			return
		}
		retry = min(2*retry, time.Minute)
	}
}
