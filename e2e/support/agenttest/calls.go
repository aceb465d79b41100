package agenttest

import (
	"context"
	"crypto/sha256"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// fetchChunkSize is the maximum number of bytes of content in one response of Fetch.
const fetchChunkSize = 32 << 10

// Confirm implements agentv1.AgentServiceServer. An agent calls it to learn whether its ports can be reached from outside. The fake
// probes nothing: it reports every port as reachable, unless s.Reach is set.
func (s *Server) Confirm(ctx context.Context, r *agentv1.ConfirmRequest) (*agentv1.ConfirmResponse, error) {
	if _, err := clientCertificate(ctx); err != nil {
		return nil, err
	}
	s.Lock()
	defer s.Unlock()
	s.Confirms++
	reply := &agentv1.ConfirmResponse{}
	for _, port := range r.Ports {
		reach := &agentv1.Reach{Observer: "s1", Address: "127.0.0.1", Greeting: MachineID}
		if port == 22 {
			reach.Greeting = "SSH-2.0-test"
		}
		if s.Reach != nil {
			reach = s.Reach(port)
		}
		reach.Port = port
		reply.Reached = append(reply.Reached, reach)
	}
	return reply, nil
}

// Secrets implements agentv1.AgentServiceServer. It returns the requested secrets from s.Values.
func (s *Server) Secrets(ctx context.Context, r *agentv1.SecretsRequest) (*agentv1.SecretsResponse, error) {
	if _, err := clientCertificate(ctx); err != nil {
		return nil, err
	}
	s.Lock()
	defer s.Unlock()
	if s.OnSecrets != nil {
		s.OnSecrets()
	}
	reply := &agentv1.SecretsResponse{}
	for _, ref := range r.Secrets {
		value, ok := s.Values[ref.Name]
		if !ok {
			return nil, errs.New(errs.Denied, "cannot answer secret %s: the machine does not refer to it", ref.Name)
		}
		reply.Values = append(reply.Values, value)
	}
	return reply, nil
}

// CertifyHost implements agentv1.AgentServiceServer. In place of a real SSH host certificate, it returns the text "certified KEY" for
// each key.
func (s *Server) CertifyHost(ctx context.Context, r *agentv1.CertifyHostRequest) (*agentv1.CertifyHostResponse, error) {
	if _, err := clientCertificate(ctx); err != nil {
		return nil, err
	}
	reply := &agentv1.CertifyHostResponse{RenewAt: timestamppb.New(s.now().Add(15 * 24 * time.Hour))}
	for _, key := range r.PublicKeys {
		reply.Certificates = append(reply.Certificates, "certified "+key)
	}
	return reply, nil
}

// Fetch implements agentv1.AgentServiceServer. It streams a program from s.Programs. Only the first response includes the total size.
func (s *Server) Fetch(r *agentv1.FetchRequest, stream grpc.ServerStreamingServer[agentv1.FetchResponse]) error {
	if _, err := clientCertificate(stream.Context()); err != nil {
		return err
	}
	var sum [sha256.Size]byte
	copy(sum[:], r.Sha256)
	s.Lock()
	content, ok := s.Programs[sum]
	s.Unlock()
	if !ok || r.Offset > uint64(len(content)) {
		return errs.New(errs.NotFound, "no program has the hash %x", r.Sha256)
	}
	size := uint64(len(content))
	for content = content[r.Offset:]; len(content) > 0; {
		n := min(fetchChunkSize, len(content))
		if err := stream.Send(&agentv1.FetchResponse{Data: content[:n], Size: size}); err != nil {
			return err
		}
		content, size = content[n:], 0
	}
	return nil
}

// Ask sends the agent a request and returns its answer, acknowledging any reports that arrive meanwhile.
func (s *Session) Ask(t testing.TB, ask *agentv1.Ask) *agentv1.Answer {
	t.Helper()
	s.Give(t, &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Ask{Ask: ask}})
	for {
		m := s.Next(t)
		if r := m.GetReport(); r != nil {
			s.Give(t, &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_ReportAck{ReportAck: &agentv1.ReportAck{Sequence: r.Sequence}}})
		}
		if a := m.GetAnswer(); a.GetId() == ask.Id && a != nil {
			return a
		}
	}
}
