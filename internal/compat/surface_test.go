//go:build integration

package compat

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"holdfast/internal/harness/port"
	"holdfast/internal/testkit/testbin"
	"holdfast/server"
	"holdfast/server/peer"
	"holdfast/server/tlsfiles/tlstest"
	"holdfast/wire/holdfastv1"
)

const root = "../.."

// A surface is a list of facts that programs may rely on. Each starts with its subject.
// A fact of the form "SUBJECT requires X" is a demand on programs instead: it may go,
// but a subject that was released must not get a new one.
type surface []string

func (s *surface) add(format string, args ...any) { *s = append(*s, fmt.Sprintf(format, args...)) }

// verify reports how s breaks the programs of any release.
func (s surface) verify(t *testing.T, name string) {
	eachRelease(t, func(t *testing.T, r release) { s.verifyRelease(t, r, name) })
}

func (s surface) verifyRelease(t *testing.T, r release, name string) {
	for _, problem := range s.breaks(r.surface(t, name, s)) {
		t.Error(problem)
	}
}

func parseSurface(text []byte) surface { return strings.Split(strings.TrimSpace(string(text)), "\n") }

// breaks lists the differences from a released surface that can break a program.
func (s surface) breaks(released surface) (problems []string) {
	current, subjects := slices.Sorted(slices.Values(s)), map[string]bool{}
	for _, fact := range released {
		subject, demand := splitFact(fact)
		subjects[subject] = true
		if _, found := slices.BinarySearch(current, fact); !found && !demand {
			problems = append(problems, "removed or changed since the release: "+fact)
		}
	}
	for _, fact := range current {
		if subject, demand := splitFact(fact); demand && subjects[subject] && !slices.Contains(released, fact) {
			problems = append(problems, "not required by the release: "+fact)
		}
	}
	return problems
}

func splitFact(fact string) (subject string, demand bool) {
	subject, rest, _ := strings.Cut(fact, " ")
	return subject, strings.HasPrefix(rest, "requires ")
}

func TestSurfaceComparison(t *testing.T) {
	released := surface{"f requires a", "f takes a", "f takes b"}
	for name, c := range map[string]struct {
		current  surface
		problems int
	}{
		"unchanged":                    {released, 0},
		"new optional argument":        {surface{"f requires a", "f takes a", "f takes b", "f takes c"}, 0},
		"new function":                 {surface{"f requires a", "f takes a", "f takes b", "g requires a", "g takes a"}, 0},
		"argument becomes optional":    {surface{"f takes a", "f takes b"}, 0},
		"argument becomes required":    {surface{"f requires a", "f requires b", "f takes a", "f takes b"}, 1},
		"new required argument":        {surface{"f requires a", "f requires c", "f takes a", "f takes b", "f takes c"}, 1},
		"optional argument is renamed": {surface{"f requires a", "f takes a", "f takes c"}, 1},
		"function is removed":          {nil, 2},
	} {
		if got := c.current.breaks(released); len(got) != c.problems {
			t.Errorf("%s: got %q, want %d problems", name, got, c.problems)
		}
	}
}

func TestSurfacePython(t *testing.T) {
	s := parseSurface(runPython(t, "clients/surface.py"))
	withClients.andLater(t, func(t *testing.T, r release) { s.verifyRelease(t, r, "python") })
}

func TestSurfaceTypeScript(t *testing.T) {
	s := parseSurface(run(t, nil, "node", "clients/surface.mjs"))
	withClients.andLater(t, func(t *testing.T, r release) { s.verifyRelease(t, r, "typescript") })
}

func TestSurfaceJava(t *testing.T) {
	s := parseSurface(run(t, nil, "java", "-XX:TieredStopAtLevel=1", "clients/Surface.java", root+"/clients/java"))
	withJobs.andLater(t, func(t *testing.T, r release) { s.verifyRelease(t, r, "java") })
}

var (
	flagLine = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)( \S)?`)
	variable = regexp.MustCompile(`\$HOLDFAST_[A-Z_]+`)
)

func TestSurfaceCommands(t *testing.T) {
	binary := testbin.Holdfast(t)
	var s surface
	var visit func(words []string)
	visit = func(words []string) {
		command := strings.Join(append([]string{"holdfast"}, words...), " ")
		s.add("%s", command)
		help := string(run(t, nil, slices.Concat([]string{binary}, words, []string{"--help"})...))
		_, flags, _ := strings.Cut(help, "\nFlags:\n")
		for _, m := range flagLine.FindAllStringSubmatch(flags, -1) {
			value := ""
			if m[3] != "" {
				value = " VALUE"
			}
			s.add("%s %s%s", command, m[2], value)
			if m[1] != "" {
				s.add("%s %s = %s", command, m[1], m[2])
			}
		}
		for _, name := range variable.FindAllString(flags, -1) {
			s.add("%s %s", command, name)
		}
		for line := range strings.Lines(string(run(t, nil, slices.Concat([]string{binary, "__complete"}, words, []string{""})...))) {
			if sub, _, ok := strings.Cut(line, "\t"); ok && sub != "help" && sub[0] != '-' {
				visit(append(slices.Clone(words), sub))
			}
		}
	}
	visit(nil)
	s.verify(t, "commands")
}

func TestSurfaceProtobuf(t *testing.T) {
	var s surface
	protoregistry.GlobalFiles.RangeFilesByPackage(holdfastv1.File_holdfast_v1_holdfast_proto.Package(), func(file protoreflect.FileDescriptor) bool {
		s.addProtoFile(file)
		return true
	})
	s.verify(t, "protobuf")
}

func (s *surface) addProtoFile(file protoreflect.FileDescriptor) {
	s.addProtoTypes(file.Messages(), file.Enums())
	for i := range file.Services().Len() {
		methods := file.Services().Get(i).Methods()
		for j := range methods.Len() {
			m := methods.Get(j)
			s.add("%s(%s stream=%t) %s stream=%t", m.FullName(), m.Input().Name(), m.IsStreamingClient(), m.Output().Name(), m.IsStreamingServer())
		}
	}
}

func (s *surface) addProtoTypes(messages protoreflect.MessageDescriptors, enums protoreflect.EnumDescriptors) {
	for i := range enums.Len() {
		values := enums.Get(i).Values()
		for j := range values.Len() {
			s.add("%s = %d", values.Get(j).FullName(), values.Get(j).Number())
		}
	}
	for i := range messages.Len() {
		m := messages.Get(i)
		s.addProtoTypes(m.Messages(), m.Enums())
		for j := range m.Fields().Len() {
			f := m.Fields().Get(j)
			kind := f.Kind().String()
			for _, d := range []protoreflect.Descriptor{f.Message(), f.Enum(), f.ContainingOneof()} {
				if d != nil {
					kind += " " + string(d.Name())
				}
			}
			s.add("%s = %d %s %s json=%s", f.FullName(), f.Number(), f.Cardinality(), kind, f.JSONName())
		}
	}
}

var metricDesc = regexp.MustCompile(`fqName: "(holdfast_\w+)".*(constLabels: .*)}`)

// Descriptions, unlike a scrape, include the metrics that have no sample yet.
func TestSurfaceMetrics(t *testing.T) {
	addr := port.For(t)
	c := server.Config{
		Listen: "127.0.0.1:0", Dir: t.TempDir(), Logger: quiet, Registry: prometheus.NewRegistry(),
		Cluster: server.ClusterConfig{Name: "n1", PeerListen: addr, Founders: []peer.Founder{{Name: "n1", Addr: addr}}},
	}
	c.TLS.Cert, c.TLS.Key, _ = tlstest.NewCA(t, "ca").Write(t.TempDir(), "n1", tlstest.Certificate{})
	defer must(server.Start(t.Context(), c))(t).Stop(context.Background())
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		c.Registry.Describe(descs)
	}()
	var s surface
	for d := range descs {
		if m := metricDesc.FindStringSubmatch(d.String()); m != nil {
			s.add("%s %s", m[1], m[2])
		}
	}
	s.verify(t, "metrics")
}
