package server

import (
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
)

// movesFile of DATA/identity says where members are now that moved while there was no majority to record it.
const movesFile = "moves.json"

// move of a member, from the address of its record to another. It means nothing any more once the record has another address.
type move struct {
	From string `json:"from"`
	To   string `json:"to"`
}

func (i *identity) readMoves() (moves map[string]move, err error) {
	data, err := os.ReadFile(filepath.Join(i.dir, movesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &moves)
	}
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot read where the other servers are: %w", err).WithHint("run it again: provisionr server moved")
	}
	return moves, nil
}

// located returns where a member is that had an address.
func (s *Server) located(member, address string) string {
	if m, ok := s.moves[member]; ok && m.From == address {
		return m.To
	}
	return address
}

// addressOf returns a member's address, or "".
func (s *Server) addressOf(member string) string {
	address := s.store.Read().Member(member).GetRaftAddress()
	if known := s.known(); address == "" && known != nil {
		address = known.Member(member).GetRaftAddress()
	}
	return s.located(member, address)
}

// Moved tells the member where others are now: host or host:port by name. Nothing is lost by it: the log stays as it is.
func (o *Offline) Moved(hosts map[string]string) error {
	members, moves := o.disk.State().Read(), map[string]move{}
	for name, host := range hosts {
		m := members.Member(name)
		if m == nil {
			return errs.New(errs.NotFound, "there is no server %s in this cluster", name).WithHint("the others are %v", o.Others())
		}
		if _, _, err := net.SplitHostPort(host); err != nil {
			_, port, err := net.SplitHostPort(m.GetRaftAddress())
			if err != nil {
				return errs.New(errs.Invalid, "%s: which port?", name).WithHint("give HOST:PORT")
			}
			host = net.JoinHostPort(host, port)
		}
		if name != o.Name {
			moves[name] = move{From: m.GetRaftAddress(), To: host}
		}
	}
	data, err := json.Marshal(moves)
	if err != nil {
		return errs.New(errs.Internal, "cannot write where the other servers are: %w", err)
	}
	return pki.WriteFile(filepath.Join(o.id.dir, movesFile), append(data, '\n'))
}
