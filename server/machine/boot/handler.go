package boot

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"net/http"
	"regexp"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

const (
	maxBeaconBytes  = 4 << 10
	maxStageLength  = 64
	downloadTimeout = 10 * time.Minute
	proposeTimeout  = 10 * time.Second
	// maxLimiters bounds the per-machine rate limiters. When it is reached, all of them are reset.
	maxLimiters = 16384
	// perMachine (per second) and burst limit the requests of one machine.
	perMachine = 1
	burst      = 10
)

// Proposer commits commands.
type Proposer interface {
	Do(ctx context.Context, caller *provisionrv1.Caller, requestID string, command *raftlogv1.Command) (*provisionrv1.Version, error)
}

// Tokens verifies machines' tokens. A wrong token gives an error of kind Unauthenticated.
type Tokens interface {
	CheckMachineToken(machineID string, attempt uint32, token string) error
	CheckBeaconToken(machineID string, attempt uint32, token string) error
}

// Config of a Handler. All fields without a default are required.
type Config struct {
	// Member is this server's name. It is recorded as the caller of the commands that the handler commits.
	Member string
	Agents *Agents
	// Machine returns the machine's record, or nil.
	Machine func(id string) *provisionrv1.Machine
	// Adopt renders the join script of an existing machine. It returns an error of kind Unsupported for other machines.
	Adopt    func(m *provisionrv1.Machine) ([]byte, error)
	Tokens   Tokens
	Proposer Proposer
	Logger   *slog.Logger
	// Downloads bounds concurrent downloads. Default: 32.
	Downloads int
	// BeaconsPerSecond bounds the beacons that are committed. Default: 200.
	BeaconsPerSecond float64
}

// Handler serves /boot/v1/.
type Handler struct {
	config    Config
	mux       *http.ServeMux
	downloads chan struct{}
	beacons   *rate.Limiter

	mu       sync.Mutex
	limiters map[string]*rate.Limiter
}

// New returns a handler.
func New(c Config) (*Handler, error) {
	if c.Member == "" || c.Agents == nil || c.Machine == nil || c.Adopt == nil || c.Tokens == nil || c.Proposer == nil || c.Logger == nil {
		return nil, errs.New(errs.Internal, "cannot make the boot handler: a required field of its configuration is missing")
	}
	c.Downloads = cmp.Or(c.Downloads, 32)
	c.BeaconsPerSecond = cmp.Or(c.BeaconsPerSecond, 200)
	h := &Handler{
		config: c, mux: http.NewServeMux(), downloads: make(chan struct{}, c.Downloads), limiters: map[string]*rate.Limiter{},
		beacons: rate.NewLimiter(rate.Limit(c.BeaconsPerSecond), max(1, int(2*c.BeaconsPerSecond))),
	}
	h.mux.HandleFunc("GET /boot/v1/agent/{goarch}", h.serveAgent)
	h.mux.HandleFunc("POST /boot/v1/beacon", h.serveBeacon)
	h.mux.HandleFunc("GET "+AdoptPath+"{machine}", h.serveAdopt)
	return h, nil
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.mux.ServeHTTP(w, r) }

// beacon is the request with which a booting machine reports the stage that it has reached.
type beacon struct {
	MachineID string `json:"machine_id"`
	Attempt   uint32 `json:"attempt"`
	Token     string `json:"token"`
	Stage     string `json:"stage"`
}

// stagePattern restricts a stage to what the bootstrap script sends, because it is displayed verbatim.
var stagePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9 .:/%_-]*$`)

func (h *Handler) serveBeacon(w http.ResponseWriter, r *http.Request) {
	var b beacon
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBeaconBytes)).Decode(&b); err != nil || b.MachineID == "" ||
		len(b.MachineID) > 63 || len(b.Stage) > maxStageLength || !stagePattern.MatchString(b.Stage) {
		http.Error(w, "not a beacon", http.StatusBadRequest)
		return
	}
	// The token check takes a microsecond. It comes first so that unauthenticated callers cannot use up the rate limit.
	if err := h.config.Tokens.CheckBeaconToken(b.MachineID, b.Attempt, b.Token); err != nil {
		if errs.Is(err, errs.Unauthenticated) {
			http.Error(w, "unknown machine or token", http.StatusForbidden)
		} else {
			h.config.Logger.Warn("cannot check a beacon", "machine", b.MachineID, "error", err)
			http.Error(w, "try again", http.StatusServiceUnavailable)
		}
		return
	}
	m := h.config.Machine(b.MachineID)
	switch {
	case m == nil || m.GetStatus().GetAttempt() != b.Attempt:
		// The record may not have been replicated to this member yet. The answer does not reveal whether it exists.
		http.Error(w, "unknown machine or token", http.StatusForbidden)
		return
	case m.GetStatus().GetBootStage() == b.Stage || !isBooting(m.GetStatus().GetPhase()):
		w.WriteHeader(http.StatusNoContent)
		return
	case !h.limiterOf(b.MachineID).Allow() || !h.beacons.Allow():
		w.Header().Set("Retry-After", "1")
		http.Error(w, "too many beacons", http.StatusTooManyRequests)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), proposeTimeout)
	defer cancel()
	caller := &provisionrv1.Caller{Name: h.config.Member, Kind: "server", Role: provisionrv1.Role_ROLE_ADMIN}
	_, err := h.config.Proposer.Do(ctx, caller, rand.Text(), &raftlogv1.Command{Kind: &raftlogv1.Command_BootStage{
		BootStage: &raftlogv1.BootStage{Id: b.MachineID, Stage: b.Stage},
	}})
	if err != nil {
		h.config.Logger.Warn("cannot record a boot stage", "machine", b.MachineID, "error", err)
		http.Error(w, "cannot record it now", errs.KindOf(err).HTTPStatus())
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// isBooting reports whether boot stages are recorded in a phase.
func isBooting(p provisionrv1.Phase) bool {
	switch p {
	case provisionrv1.Phase_PHASE_LAUNCHING, provisionrv1.Phase_PHASE_BOOTING, provisionrv1.Phase_PHASE_JOINING:
		return true
	}
	return false
}

func (h *Handler) limiterOf(id string) *rate.Limiter {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l, ok := h.limiters[id]; ok {
		return l
	}
	if len(h.limiters) >= maxLimiters {
		clear(h.limiters)
	}
	l := rate.NewLimiter(perMachine, burst)
	h.limiters[id] = l
	return l
}
