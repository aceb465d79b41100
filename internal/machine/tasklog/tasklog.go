// Package tasklog is the file format of a command's output, which agents write and servers copy: a sequence of OutputChunk messages,
// each preceded by its length. An offset is a position in that file, and means the same in every copy.
package tasklog

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// MaxChunk is the maximum size of a chunk's data, in bytes. Read stops adding chunks to a response once it has reached maxPart
	// bytes.
	MaxChunk = 32 << 10
	maxPart  = 256 << 10
)

// Append writes a length-prefixed chunk with a single Write call, so that a concurrent reader rarely sees a partial record.
func Append(w io.Writer, c *agentv1.OutputChunk) error {
	lengthPrefix := protowire.AppendVarint(nil, uint64(proto.Size(c)))
	record, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(lengthPrefix, c)
	if err == nil {
		_, err = w.Write(record)
	}
	return err
}

// Size returns the number of bytes that a chunk occupies in the file, including its length prefix.
func Size(c *agentv1.OutputChunk) uint64 { return uint64(protowire.SizeBytes(proto.Size(c))) }

// Read returns chunks of the log at path, starting at the requested offset, without waiting for more output. If the request sets Tail,
// chunks that end more than Tail bytes before the end of the file are skipped. A record that is still being written is left for the
// next call.
func Read(path string, req *agentv1.ReadOutput) (*agentv1.OutputPart, error) {
	part := &agentv1.OutputPart{Offset: req.GetOffset(), Next: req.GetOffset()}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		part.Absent = true
		return part, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	size := uint64(info.Size())
	start := min(req.GetOffset(), size)
	records := bufio.NewReader(io.NewSectionReader(f, int64(start), int64(size-start)))
	for part.Next-part.Offset < maxPart && !part.Complete {
		c := &agentv1.OutputChunk{}
		err := protodelim.UnmarshalOptions{MaxSize: 2 * MaxChunk}.UnmarshalFrom(records, c)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			break
		} else if err != nil {
			return nil, err
		}
		part.Next += Size(c)
		if req.GetTail() > 0 && size-part.Next > req.GetTail() {
			part.Offset = part.Next
			continue
		}
		part.Chunks = append(part.Chunks, c)
		part.Complete = c.GetEnd()
	}
	return part, nil
}
