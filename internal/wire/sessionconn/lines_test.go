package sessionconn

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"google.golang.org/protobuf/proto"

	"holdfast/internal/wire"
	pb "holdfast/internal/wire/holdfastv1"
)

const (
	acquireLine = `{"id":"2","acquire":{"session":{"id":"7"},"request":{"lane":3,"n":"1"},"lock":"é","waitForever":true}}`
	releaseLine = `{"id":3,"release":{"session":{"id":7},"grant":"9","failed":true}}`
	jobLine     = `{"id":"4","acquire":{"session":{"id":"7"},"request":{"n":"2"},"lock":"a","onceFor":"k",` +
		`"retryFailed":true,"confirmRun":true,"awaitOutcome":true}}`
	confirmLine = `{"id":"5","confirmRun":{"session":{"id":"7"},"token":"t"}}`
)

// receiveAll returns copies of the frames before the first error.
func receiveAll(r *LineReader) (frames []*pb.ClientFrame, _ error) {
	for {
		m, err := r.Receive()
		if err != nil {
			return frames, err
		}
		frames = append(frames, proto.CloneOf(m).Frames...)
	}
}

func FuzzLine(f *testing.F) {
	for _, option := range []string{`"onceFor":"k",`, `"retryFailed":true,`, `"confirmRun":true,`} {
		f.Add([]byte(strings.Replace(jobLine, option, option+option, 1)))
	}
	for _, line := range []string{acquireLine, releaseLine, jobLine, confirmLine, acquireLine + "\r\n\n" + releaseLine} {
		for i := range len(line) {
			f.Add([]byte(line[:i] + line[i+1:]))
			f.Add([]byte(line[:i] + "0" + line[i:]))
			f.Add([]byte(line[:i] + "99999999999999999999" + line[i:]))
			f.Add([]byte(line[:i] + `\u0041` + line[i:]))
		}
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		got, err := receiveAll(NewLineReader(iotest.HalfReader(bytes.NewReader(append(input, '\n')))))
		for line := range bytes.Lines(input) {
			want := new(pb.ClientFrame)
			if line = bytes.TrimSpace(line); len(line) == 0 {
				continue
			} else if wire.UnmarshalJSON(line, want) != nil {
				if _, ok := errors.AsType[*LineError](err); !ok || len(got) > 0 {
					t.Fatalf("%q gave %v, %v", line, got, err)
				}
				return
			}
			if len(got) == 0 || !proto.Equal(got[0], want) {
				t.Fatalf("%q gave %v, %v; want %v", line, got, err, want)
			}
			got = got[1:]
		}
		if len(got) > 0 || err != io.EOF {
			t.Fatalf("the end gave %v, %v", got, err)
		}
	})
}

func TestEveryFieldSurvivesAsJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	_, res := plainMessages()
	for _, lock := range []string{`a"b`, `a\b`, "é<>&"} {
		grant := &pb.Grant{Number: 1, Token: "t", TokenNumber: 1, Lock: lock}
		res.Frames = append(res.Frames, &pb.ServerFrame{Id: 1, Body: &pb.ServerFrame_Acquire{Acquire: &pb.AcquireResponse{Grant: grant}}})
	}
	for range 3000 {
		f := new(pb.ServerFrame)
		fill(random, f.ProtoReflect())
		res.Frames = append(res.Frames, f)
	}
	var out bytes.Buffer
	if err := NewLineWriter(&out).Send(res); err != nil {
		t.Fatal(err)
	}
	for _, want := range res.Frames {
		line, _ := out.ReadBytes('\n')
		if got := new(pb.ServerFrame); wire.UnmarshalJSON(line, got) != nil || !proto.Equal(got, want) {
			t.Fatalf("wrote %s for %v", line, want)
		}
	}
}

func TestLinesOfOneReadAreOneMessage(t *testing.T) {
	r := NewLineReader(io.MultiReader(strings.NewReader(acquireLine+"\n"+releaseLine+"\n"+releaseLine[:9]), strings.NewReader(releaseLine[9:]+"\n")))
	for _, want := range []int{2, 1} {
		if m, err := r.Receive(); err != nil || len(m.Frames) != want {
			t.Fatalf("got %v, %v; want %d frames", m, err, want)
		}
	}
}

func TestLineLimits(t *testing.T) {
	longest := releaseLine + strings.Repeat(" ", MaxLine-len(releaseLine))
	r := NewLineReader(strings.NewReader(longest + "\n" + strings.Repeat(releaseLine+"\n", 50_000)))
	if frames, err := receiveAll(r); len(frames) != 50_001 || err != io.EOF || cap(r.buf) > 2*maxRetained {
		t.Errorf("got %d frames, %v, and a buffer of %d bytes", len(frames), err, cap(r.buf))
	}
	for input, want := range map[string]string{
		releaseLine + "\n" + longest + " \n":   "line 2 is longer",
		releaseLine + "\n" + longest + longest: "line 2 is longer",
		releaseLine + "\n" + releaseLine:       "before the line feed",
	} {
		if frames, err := receiveAll(NewLineReader(strings.NewReader(input))); len(frames) != 1 || !strings.Contains(err.Error(), want) {
			t.Errorf("got %d frames and %v, want %q", len(frames), err, want)
		}
	}
}

func TestLineAllocationBudget(t *testing.T) {
	var pipe bytes.Buffer
	r, w := NewLineReader(&pipe), NewLineWriter(io.Discard)
	_, res := plainMessages()
	allocs := testing.AllocsPerRun(100, func() {
		pipe.WriteString(acquireLine + "\n" + releaseLine + "\n")
		if _, err := r.Receive(); errors.Join(err, w.Send(res)) != nil {
			t.Fatal(err)
		}
	})
	if allocs > 1 {
		t.Errorf("%v allocations per acquire and release; want 1, for the name", allocs)
	}
}
