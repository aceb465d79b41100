package server

import (
	"errors"
	"net"
	"net/netip"
	"sync"

	"github.com/provisionr/provisionr/internal/errs"
)

// multiListener is a net.Listener that accepts connections from several listeners.
type multiListener struct {
	accepted chan acceptResult
	closed   chan struct{}

	// mu guards what follows.
	mu  sync.Mutex
	all []net.Listener
	err error
}

type acceptResult struct {
	conn net.Conn
	err  error
}

// listen opens a TCP port on all hosts as one listener. More can be added while it serves.
func (s *Server) listen(hosts []netip.Addr, port uint16) (*multiListener, error) {
	all := &multiListener{accepted: make(chan acceptResult), closed: make(chan struct{})}
	for _, host := range hosts {
		l, err := s.config.Simulation.Listen("tcp", netip.AddrPortFrom(host, port).String())
		if err != nil {
			all.Close()
			return nil, errs.New(errs.Conflict, "cannot listen: %w", err).
				WithHint("another program uses the port, or this host lacks the address; --help lists the flags that choose others")
		}
		all.add(l)
	}
	return all, nil
}

// add adds a listener, which is closed with the others.
func (m *multiListener) add(l net.Listener) {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-m.closed:
		l.Close()
		return
	default:
	}
	m.all = append(m.all, l)
	go m.accept(l)
}

func (m *multiListener) accept(l net.Listener) {
	for {
		conn, err := l.Accept()
		select {
		case m.accepted <- acceptResult{conn, err}:
		case <-m.closed:
			if conn != nil {
				conn.Close()
			}
			return
		}
		if errors.Is(err, net.ErrClosed) {
			return
		}
	}
}

func (m *multiListener) Accept() (net.Conn, error) {
	select {
	case a := <-m.accepted:
		return a.conn, a.err
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

func (m *multiListener) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-m.closed:
		return m.err
	default:
	}
	close(m.closed)
	for _, l := range m.all {
		m.err = errors.Join(m.err, l.Close())
	}
	return m.err
}

// Addr returns the address of the first listener.
func (m *multiListener) Addr() net.Addr {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.all[0].Addr()
}
