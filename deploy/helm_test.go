//go:build integration

package deploy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"holdfast/internal/testkit/testwait"
)

const (
	chart  = "helm/holdfast"
	manual = "../docs/operate/kubernetes.md"
)

type probe struct {
	Get struct{ Path, Port string } `yaml:"httpGet"`
}

type container struct {
	Image string
	Pull  string `yaml:"imagePullPolicy"`
	Env   []struct{ Name, Value string }
	Args  []string
	Ports []struct {
		Name   string
		Number int `yaml:"containerPort"`
	}
	Mounts []struct {
		Name string
		Path string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
	Live  probe `yaml:"livenessProbe"`
	Ready probe `yaml:"readinessProbe"`
}

type secret struct {
	Name     string
	Optional bool
	Items    []struct{ Key, Path string }
}

type podSpec struct {
	config     map[string]string // the files of the volume "config"
	Strategy   string
	Init       []container `yaml:"initContainers"`
	Containers []container
	Volumes    []struct {
		Name   string
		Secret struct {
			Name string `yaml:"secretName"`
		}
		Projected struct{ Sources []struct{ Secret secret } }
	}
}

// render returns the pod template of the release "holdfast" in the namespace "locks".
func render(t *testing.T, values string) podSpec {
	run(t, "helm", "lint", "--strict", chart, "--set", values)
	var set struct {
		Spec struct {
			Strategy struct{ Type string } `yaml:"updateStrategy"`
			Template struct{ Spec podSpec }
		}
	}
	var config struct{ Data map[string]string }
	for file, into := range map[string]any{"statefulset": &set, "configmap": &config} {
		text := run(t, "helm", "template", "holdfast", chart, "-n", "locks", "--set", values, "--show-only", "templates/"+file+".yaml")
		if err := yaml.Unmarshal([]byte(text), into); err != nil {
			t.Fatal(err)
		}
	}
	pod := set.Spec.Template.Spec
	pod.config, pod.Strategy = config.Data, set.Spec.Strategy.Type
	return pod
}

// A release runs a chart's pods as local processes.
type release struct {
	hosts   []host
	dns     []string // pairs of a pod's DNS name and its address
	secrets string   // the output of "cluster init"
}

func newRelease(t *testing.T) release {
	r := release{hosts: []host{newHost(), newHost(), newHost()}, secrets: t.TempDir() + "/c"}
	args := []string{"cluster", "init", "--dir", r.secrets}
	var servers []string
	for i, h := range r.hosts {
		r.dns = append(r.dns, fmt.Sprintf("holdfast-%d.%s", i, find(t, manual, `domain=(\S+)`)), string(h))
		args = append(args, fmt.Sprintf("holdfast-%d=%s", i, h))
		servers = append(servers, string(h)+":7433")
	}
	run(t, "holdfast", args...)
	t.Setenv("HOLDFAST_SERVER", strings.Join(servers, ","))
	return r
}

// secret returns the directory with a Secret's files.
func (r release) secret(name string) string {
	return filepath.Join(r.secrets, strings.TrimSuffix(name, "-tls"))
}

// mount fills a pod's volumes in dir, as the kubelet does at its start and after changes.
func (r release) mount(t *testing.T, pod podSpec, dir string) {
	run(t, "mkdir", "-p", dir+"/data")
	for _, v := range pod.Volumes {
		run(t, "mkdir", "-p", filepath.Join(dir, v.Name))
		if v.Secret.Name != "" {
			run(t, "cp", "-rT", r.secret(v.Secret.Name)+"/", filepath.Join(dir, v.Name))
		}
		for _, s := range v.Projected.Sources {
			from := r.secret(s.Secret.Name)
			if _, err := os.Stat(from); err != nil && s.Secret.Optional {
				continue
			}
			for _, item := range s.Secret.Items {
				run(t, "install", "-Dm440", filepath.Join(from, item.Key), filepath.Join(dir, v.Name, item.Path))
			}
		}
	}
	for name, text := range pod.config {
		if err := os.WriteFile(filepath.Join(dir, "config", name), []byte(strings.NewReplacer(r.dns...).Replace(text)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// args returns the arguments in pod i, with the paths of the container's own mounts.
func (c container) args(i int, dir string) (args []string) {
	for _, arg := range c.Args {
		for _, m := range c.Mounts {
			if before, after, ok := strings.Cut(arg, m.Path); ok && (before == "" || strings.HasSuffix(before, "=")) {
				arg = before + filepath.Join(dir, m.Name) + after
				break
			}
		}
		args = append(args, strings.ReplaceAll(arg, "$(POD_NAME)", fmt.Sprint("holdfast-", i)))
	}
	return args
}

// env returns a container's variables. The names of pods that do not exist lead to a closed port.
func (r release) env(c container) (env []string) {
	for _, v := range c.Env {
		value := strings.NewReplacer(r.dns...).Replace(v.Value)
		env = append(env, v.Name+"="+regexp.MustCompile(`holdfast-\d[\w.-]+\.svc`).ReplaceAllString(value, string(newHost())))
	}
	return env
}

// start runs pod i with its volumes in dir, and waits for its liveness probe.
func (r release) start(t *testing.T, pod podSpec, i int, dir string) (stop func()) {
	r.mount(t, pod, dir)
	for _, c := range pod.Init {
		run(t, "holdfast", c.args(i, dir)...)
	}
	var stops []func()
	for _, c := range pod.Containers {
		stops = append(stops, r.hosts[i].startWithEnv(t, r.env(c), c.args(i, dir), r.dns...))
	}
	pod.Containers[0].await(t, r.hosts[i], pod.Containers[0].Live)
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// wantOwnKeysOnly checks every file that the server container of pod i can read.
func (r release) wantOwnKeysOnly(t *testing.T, pod podSpec, i int, dir string) {
	var keys []string
	for _, m := range pod.Containers[0].Mounts {
		keys = append(keys, strings.Fields(run(t, "find", filepath.Join(dir, m.Name), "-name", "*.key"))...)
	}
	if len(keys) != 2 {
		t.Fatalf("the server can read %v, want its two keys", keys)
	}
	for _, key := range keys {
		run(t, "cmp", key, filepath.Join(r.secrets, fmt.Sprint("holdfast-", i), filepath.Base(key)))
	}
}

func (c container) await(t *testing.T, h host, p probe) {
	for _, port := range c.Ports {
		if port.Name == p.Get.Port {
			h.await(t, port.Number, p.Get.Path)
			return
		}
	}
	t.Fatalf("the probe's port %q does not exist", p.Get.Port)
}

func (r release) awaitReady(t *testing.T, pod podSpec) {
	for _, h := range r.hosts {
		pod.Containers[0].await(t, h, pod.Containers[0].Ready)
	}
}

// The test follows the manual: bootstrap, renew certificates, replace a lost volume, and restart.
func TestHelmChart(t *testing.T) {
	r, pod := newRelease(t), render(t, "replicas=3")
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	operator := func(args ...string) {
		dir := r.secrets + "/operator/"
		retry(t, append(args, "--ca", dir+"ca.pem", "--cert", dir+"cert.pem", "--key", dir+"key.pem")...)
	}
	var stops [3]func()
	for i, dir := range dirs {
		stops[i] = r.start(t, pod, i, dir)
	}
	r.awaitReady(t, pod)

	run(t, "holdfast", "cluster", "cert", "renew", "holdfast-1", "--dir", r.secrets, "--valid-for", "2h")
	r.mount(t, pod, dirs[1])
	testwait.Until(t, "both renewed certificates to be in use", func() bool {
		return len(regexp.MustCompile(`certificate_lifetime_seconds.file="cert".* 10(799|800)\n`).FindAllString(r.hosts[1].await(t, 7435, "/metrics"), -1)) == 2
	})
	r.wantOwnKeysOnly(t, pod, 1, dirs[1])

	stops[0]()
	pod, dirs[0] = render(t, "replaced={holdfast-0}"), t.TempDir()
	stops[0] = r.start(t, pod, 0, dirs[0])
	operator("cluster", "remove", "holdfast-0")
	operator("cluster", "add", "holdfast-0", "--peer", string(r.hosts[0])+":7434")
	r.awaitReady(t, pod)
	operator("cluster", "transfer", "holdfast-0")

	for i, dir := range dirs {
		stops[i]()
		r.start(t, pod, i, dir)
	}
	r.awaitReady(t, pod)
}

func TestHelmChartGrowsWithoutTLS(t *testing.T) {
	r, pod := newRelease(t), render(t, "tls.enabled=false,initialReplicas=1,extraArgs={--max-sessions=10}")
	for i, h := range r.hosts {
		r.start(t, pod, i, t.TempDir())
		if i > 0 {
			retry(t, "cluster", "add", fmt.Sprint("holdfast-", i), "--peer", string(h)+":7434")
		}
	}
	r.awaitReady(t, pod)
	retry(t, "run", "job", "--", "true")
}

// With a rolling update, the controller deleted a pod while another was down, and did
// so on every change of replicas, because that changed the pod template.
func TestHelmUpgradeRestartsNoMember(t *testing.T) {
	for old, changed := range map[string]string{
		"replicas=3": "replicas=4,initialReplicas=3,replaced={holdfast-1}",
		"replicas=1": "replicas=3,initialReplicas=1,replaced={holdfast-0}",
	} {
		before, after := render(t, old), render(t, changed)
		before.config, after.config = nil, nil
		if before.Strategy != "OnDelete" || !reflect.DeepEqual(before, after) {
			t.Errorf("want the strategy OnDelete and equal pod templates:\n%+v\n%+v", before, after)
		}
	}
}

func TestHelmImageAndEnvironment(t *testing.T) {
	for values, want := range map[string]string{
		"replicas=3":                  "holdfast:" + find(t, chart+"/Chart.yaml", `appVersion: (v\S+)`) + " IfNotPresent [{POD_NAME } {HOLDFAST_HANDOVER_TIME 20s}]",
		"image.tag=latest":            "holdfast:latest Always [{POD_NAME } {HOLDFAST_HANDOVER_TIME 20s}]",
		"image.tag=7,handoverTime=5s": "holdfast:7 IfNotPresent [{POD_NAME } {HOLDFAST_HANDOVER_TIME 5s}]",
		"image.tag=7,handoverTime=":   "holdfast:7 IfNotPresent [{POD_NAME }]",
		"image.tag=7,image.pullPolicy=Never,extraEnv[0].name=GOMEMLIMIT,extraEnv[0].value=1GiB": "holdfast:7 Never [{POD_NAME } {HOLDFAST_HANDOVER_TIME 20s} {GOMEMLIMIT 1GiB}]",
	} {
		c := render(t, values).Containers[0]
		if got := fmt.Sprintf("%s %s %v", c.Image, c.Pull, c.Env); got != want {
			t.Errorf("%s: got %s, want %s", values, got, want)
		}
	}
}

// YAML makes a floating-point number of it, which was printed as 2.0261226e+07.
func TestHelmTagThatIsADate(t *testing.T) {
	values := write(t, t.TempDir()+"/values.yaml", "image: {tag: 20261226}")
	if text := run(t, "helm", "template", chart, "-f", values); !strings.Contains(text, `"holdfast:20261226"`) {
		t.Error(text)
	}
}

func TestHelmChartRefusesBadValues(t *testing.T) {
	for args, want := range map[string]string{
		"--set replicas=2": "1, 3, 5 or 7", "--set replicas=0": "replicas", "--set tls.enabled=no": "boolean",
		"--set tls.enable=false": "enable", "--name-template a.b": "release name",
		"--set replicaCount=5": "replicaCount", "--set image.tags=v1": "tags", "--set storage.storageClass=fast": "storageClass",
		"--set-json image.tag=1.10": "in quotes", "--set-json image.tag=2.0": "in quotes",

		"--set fullnameOverride=locks-":               "fullnameOverride",
		"--set updateStrategy=Rolling":                "RollingUpdate",
		"--set handoverTime=21s":                      "handoverTime",
		"--set backup.keep=0":                         "keep",
		`--set podLabels.app\.kubernetes\.io/name=x`:  "podLabels",
		"--set tls.enabled=false,tls.shared=true":     "require tls.enabled",
		"--set tls.enabled=false,backup.enabled=true": "requires tls.enabled",
		"--set tls.certManager.clients={a}":           "requires tls.certManager.enabled",
		"--set restore.file=a,stopped=true":           "can repeat tokens",
		"-a holdfast/restore":                         "restore.file is missing",

		"-a holdfast/restore --set restore.file=a,restore.above=":                              "above",
		"-a holdfast/restore --set restore.file=a --set-json restore.above=205758207975489537": "in quotes",
		"--set tls.certManager.enabled=true,tls.certManager.clients={holdfast-operator}":       "name of an operator",
	} {
		out, err := exec.Command("helm", append([]string{"template", chart}, strings.Fields(args)...)...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: got %v, want an error with %q\n%s", args, err, want, out)
		}
	}
}
