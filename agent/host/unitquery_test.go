package host

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/godbus/dbus/v5"
)

// The names have every length modulo the alignment.
func TestLibraryDecodesOurCalls(t *testing.T) {
	names := []string{"a.timer", "ab.timer", "abc.timer", "abcd.timer"}
	_, calls, _ := bytes.Cut(encodeQuery(names), []byte("BEGIN\r\n"))
	r := bytes.NewReader(calls)
	for _, name := range names {
		list, err := dbus.DecodeMessage(r)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := list.Body[0].([]string); !slices.Equal(got, []string{name}) || list.Headers[dbus.FieldMember].Value() != "ListUnitsByNames" {
			t.Errorf("%s: %v", name, list)
		}
		get, err := dbus.DecodeMessage(r)
		if err != nil {
			t.Fatal(err)
		}
		object := dbus.ObjectPath(managerPath + "/unit/" + strings.Replace(name, ".", "_2e", 1))
		if !slices.Equal(get.Body, []any{"org.freedesktop.systemd1.Unit", "UnitFileState"}) || get.Headers[dbus.FieldPath].Value() != object {
			t.Errorf("%s: %v", name, get)
		}
	}
}

// queryWith returns a query to which systemd has replied with the given bytes.
func queryWith(replies []byte, names ...string) *unitQuery {
	return &unitQuery{conn: io.NopCloser(nil), replies: bufio.NewReader(bytes.NewReader(replies)), names: names}
}

type listed struct {
	Name, Description, Load, Active, Sub, Following string
	Path                                            dbus.ObjectPath
	Job                                             uint32
	JobType                                         string
	JobPath                                         dbus.ObjectPath
}

// answerOf has another implementation of D-Bus write an answer.
func answerOf(t *testing.T, kind dbus.Type, to uint32, order binary.ByteOrder, body ...any) []byte {
	t.Helper()
	m := dbus.Message{Type: kind, Headers: map[dbus.HeaderField]dbus.Variant{}, Body: body}
	switch kind {
	case dbus.TypeSignal:
		m.Headers[dbus.FieldInterface], m.Headers[dbus.FieldMember] = dbus.MakeVariant("a.b"), dbus.MakeVariant("C")
		m.Headers[dbus.FieldPath] = dbus.MakeVariant(dbus.ObjectPath("/a"))
	case dbus.TypeError:
		m.Headers[dbus.FieldErrorName] = dbus.MakeVariant("a.b.C")
		fallthrough
	default:
		m.Headers[dbus.FieldReplySerial] = dbus.MakeVariant(to)
	}
	if len(body) > 0 {
		m.Headers[dbus.FieldSignature] = dbus.MakeVariant(dbus.SignatureOf(body...))
	}
	var b bytes.Buffer
	if err := m.EncodeTo(&b, order); err != nil {
		t.Fatal(err)
	}
	out := b.Bytes()
	order.PutUint32(out[8:], 7) // a serial number
	return out
}

func TestAnswers(t *testing.T) {
	answer := func(kind dbus.Type, to uint32, order binary.ByteOrder, body ...any) []byte {
		return answerOf(t, kind, to, order, body...)
	}
	ok := []byte("OK 0123\r\n")
	unit := []listed{{"ssh.service", "a shell", "loaded", "active", "running", "", "/u", 0, "", "/"}}
	le, be := binary.LittleEndian, binary.BigEndian
	list, file, pid := answer(dbus.TypeMethodReply, 1, le, unit), answer(dbus.TypeMethodReply, 2, le, dbus.MakeVariant("enabled")),
		answer(dbus.TypeMethodReply, 3, le, dbus.MakeVariant(uint32(42)))
	kind := answer(dbus.TypeMethodReply, 4, le, dbus.MakeVariant("oneshot"))
	remains := answer(dbus.TypeMethodReply, 5, le, dbus.MakeVariant(true))
	right := Unit{Load: "loaded", Active: "active", Sub: "running", File: "enabled", MainPID: 42, Oneshot: true, Remains: true}
	for _, tt := range []struct {
		name  string
		sent  []byte
		want  Unit
		wrong bool
	}{
		{"in order", slices.Concat(ok, list, file, pid, kind, remains), right, false},
		{"among signals", slices.Concat(ok, answer(dbus.TypeSignal, 0, le, "x", uint32(1)), list, file, answer(dbus.TypeSignal, 0, le), pid, kind, remains), right, false},
		{"out of order", slices.Concat(ok, list, kind, pid, file, remains), Unit{}, true},
		{"big-endian", slices.Concat(ok, answer(dbus.TypeMethodReply, 1, be, unit), file, pid, kind, remains), Unit{}, true},
		{"refused", []byte("REJECTED EXTERNAL\r\n"), Unit{}, true},
		{"an error", slices.Concat(ok, list, answer(dbus.TypeError, 2, le, "no"), pid), Unit{}, true},
		{"no unit", slices.Concat(ok, answer(dbus.TypeMethodReply, 1, le, []listed{}), file, pid), Unit{}, true},
		{"cut short", slices.Concat(ok, list, file[:len(file)-3]), Unit{}, true},
		{"nonsense", slices.Concat(ok, bytes.Repeat([]byte{0xff}, 64)), Unit{}, true},
	} {
		got, err := queryWith(tt.sent, "ssh.service").result(0)
		if tt.wrong != (err != nil) || !tt.wrong && got != tt.want {
			t.Errorf("%s: %+v, %v", tt.name, got, err)
		}
	}
}
