package cluster

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/server/state"
)

// movesFile, in the data directory's identity/ folder, has the new addresses of servers whose addresses changed while there was no Raft
// majority to record the change. The operator supplies them with `provisionr server moved`.
const movesFile = "moves.json"

// move redirects connections to a member from its old address to its current one.
//
// For example, with From 10.0.0.1:7000 and To 10.0.1.1:7000, a dial of the first address connects to the second. The servers can then
// elect a leader, and store the new address in the member's record in the replicated state.
type move struct {
	From string `json:"from"`
	To   string `json:"to"`
	// Recorded is set once the address in the member's record differs from From. After that, To tracks the record, even if it returns
	// to From. The redirect is still needed, because the Raft configuration is updated later than the record.
	Recorded bool `json:"recorded,omitempty"`
}

// moves are indexed by member name.
type moves map[string]move

func (i *identity) readMoves() (all moves, err error) {
	data, err := os.ReadFile(filepath.Join(i.dir, movesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &all)
	}
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot read the new addresses of the other servers: %w", err).WithHint("run it again: provisionr server moved")
	}
	return all, nil
}

func (i *identity) writeMoves(all moves) error {
	data, err := json.Marshal(all)
	if err != nil {
		return errs.New(errs.Internal, "cannot encode the addresses of the other servers: %w", err)
	}
	return pki.WriteFile(filepath.Join(i.dir, movesFile), append(data, '\n'))
}

// addressBook knows where to dial the other members.
type addressBook struct {
	id    *identity
	known *knownServers
	moves atomic.Pointer[moves]
}

func openAddressBook(id *identity, known *knownServers) (*addressBook, error) {
	moved, err := id.readMoves()
	if err != nil {
		return nil, err
	}
	b := &addressBook{id: id, known: known}
	b.moves.Store(&moved)
	return b, nil
}

// update adjusts the redirects to the members' current records, drops those of removed members, and saves any change.
func (b *addressBook) update(current *state.Snapshot) error {
	before, after := *b.moves.Load(), moves{}
	for name, m := range before {
		if address := current.Member(name).GetRaftAddress(); m.Recorded || address != m.From {
			m.To, m.Recorded = address, true
		}
		if m.To != "" {
			after[name] = m
		}
	}
	if maps.Equal(before, after) {
		return nil
	}
	b.moves.Store(&after)
	return b.id.writeMoves(after)
}

// redirect applies a member's move, if any, to its recorded address.
func (b *addressBook) redirect(member, address string) string {
	if m, ok := (*b.moves.Load())[member]; ok && m.From == address {
		return m.To
	}
	return address
}

// addressOf returns a member's address, or "".
func (b *addressBook) addressOf(member string) string {
	address := b.known.store.Read().Member(member).GetRaftAddress()
	if known := b.known.newest(); address == "" && known != nil {
		address = known.Member(member).GetRaftAddress()
	}
	return b.redirect(member, address)
}

// Moved saves the new addresses of other members, as host or host:port by name. It does not change the log.
func (o *Offline) Moved(hosts map[string]string) error {
	members, all := o.disk.State().Read(), moves{}
	for name, host := range hosts {
		m := members.Member(name)
		if m == nil {
			return errs.New(errs.NotFound, "there is no server %s in this cluster", name).WithHint("the others are %v", o.Others())
		}
		if _, _, err := net.SplitHostPort(host); err != nil {
			_, port, err := net.SplitHostPort(m.GetRaftAddress())
			if err != nil {
				return errs.New(errs.Invalid, "the port of %s is unknown", name).WithHint("give HOST:PORT")
			}
			host = net.JoinHostPort(host, port)
		}
		if name != o.Name {
			all[name] = move{From: m.GetRaftAddress(), To: host}
		}
	}
	return o.id.writeMoves(all)
}
