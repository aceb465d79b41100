package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"

	"github.com/provisionr/provisionr/internal/fsync"
	"github.com/provisionr/provisionr/internal/linux"
)

// The layout of a journal, in bytes.
const (
	// journalSize is fixed, so an append changes no metadata of the file system and works on a full disk.
	journalSize = 2 << 20
	// blockSize aligns records, so an append never rewrites a disk block that holds an earlier record.
	blockSize = 4096
	// sectorSize is what a disk writes completely or not at all.
	sectorSize    = 512
	sectorHeader  = 16
	sectorPayload = sectorSize - sectorHeader
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// journal is a file of records that makes an append durable with one write and one sync.
//
// Every sector begins with four big-endian uint32: the CRC-32C of the rest of the sector, and the generation, offset and length of
// its record. The first block holds an empty record of the current generation; records of other generations are obsolete. A power
// loss can leave the last record with sectors of an older generation, but no sector with a wrong checksum. That distinguishes a torn
// record, which was never acknowledged, from a damaged one.
type journal struct {
	file       *os.File
	generation uint32
	// end is the offset of the next record.
	end int
	// buffer is reused by each write.
	buffer []byte
}

// recordID is what all sectors of a record have in common.
type recordID struct {
	generation     uint32
	offset, length int
}

// recordSize returns the space that a record of some length takes.
func recordSize(length int) int {
	const blockPayload = blockSize / sectorSize * sectorPayload
	return max(1, (length+blockPayload-1)/blockPayload) * blockSize
}

// fillSectors spreads a record over the sectors of a zeroed buffer.
func fillSectors(buffer []byte, id recordID, record []byte) {
	for sector := range slices.Chunk(buffer, sectorSize) {
		binary.BigEndian.PutUint32(sector[4:], id.generation)
		binary.BigEndian.PutUint32(sector[8:], uint32(id.offset))
		binary.BigEndian.PutUint32(sector[12:], uint32(id.length))
		record = record[copy(sector[sectorHeader:], record):]
		binary.BigEndian.PutUint32(sector, crc32.Checksum(sector[4:], castagnoli))
	}
}

func idOf(sector []byte) recordID {
	return recordID{binary.BigEndian.Uint32(sector[4:]), int(binary.BigEndian.Uint32(sector[8:])), int(binary.BigEndian.Uint32(sector[12:]))}
}

// createJournal creates an empty journal atomically.
func createJournal(path string) (*journal, error) {
	file, err := os.OpenFile(path+".tmp", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	j, blank := &journal{file: file}, make([]byte, blockSize)
	fillSectors(blank, recordID{}, nil)
	// One large write would get large pages in the kernel's cache, which make every later sync slower.
	for written := 0; written < journalSize && err == nil; written += blockSize {
		_, err = file.Write(blank)
	}
	if err == nil {
		err = j.reset()
	}
	if err == nil {
		err = errors.Join(os.Rename(file.Name(), path), fsync.Dir(filepath.Dir(path)))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return j, nil
}

func (j *journal) fits(record []byte) bool { return j.end+recordSize(len(record)) <= journalSize }

// append makes a record durable. After an error, nothing fits until the next reset.
func (j *journal) append(record []byte) error {
	sync, err := j.write(record)
	if err != nil {
		return err
	}
	return sync()
}

// write writes a record, and returns the function that syncs it. The journal counts as full until that function succeeds.
func (j *journal) write(record []byte) (sync func() error, err error) {
	j.buffer = append(j.buffer[:0], make([]byte, recordSize(len(record)))...)
	offset, buffer := j.end, j.buffer
	fillSectors(buffer, recordID{j.generation, offset, len(record)}, record)
	j.end = journalSize
	_, err = j.file.WriteAt(buffer, int64(offset))
	return func() error {
		err := linux.Fdatasync(int(j.file.Fd()))
		if err == nil {
			j.end = offset + len(buffer)
		}
		return err
	}, err
}

// reset discards all records durably.
func (j *journal) reset() error {
	if j.end == blockSize {
		return nil
	}
	j.generation, j.end = j.generation+1, 0
	return j.append(nil)
}

// parseJournal returns the complete records in the contents of a journal.
func parseJournal(data []byte) (records [][]byte, err error) {
	if len(data) != journalSize {
		return nil, fmt.Errorf("it has %d bytes instead of %d", len(data), journalSize)
	}
	var record []byte
	generation, next, sectors := idOf(data).generation, blockSize, 0
	for offset := 0; offset < len(data); offset += sectorSize {
		sector := data[offset : offset+sectorSize]
		id := idOf(sector)
		switch {
		case binary.BigEndian.Uint32(sector) != crc32.Checksum(sector[4:], castagnoli):
			return nil, fmt.Errorf("the sector at offset %d fails its check", offset)
		case offset < blockSize || id.generation < generation:
			continue
		case id.generation > generation || id.offset != next:
			return nil, fmt.Errorf("a record before offset %d is missing", offset)
		}
		record = append(record, sector[sectorHeader:]...)
		if sectors++; sectors*sectorSize == recordSize(id.length) {
			records = append(records, record[:id.length])
			record, next, sectors = nil, offset+sectorSize, 0
		}
	}
	return records, nil
}
