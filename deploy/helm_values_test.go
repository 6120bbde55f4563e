//go:build integration

package deploy

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"holdfast/internal/testkit/testbin"
	"holdfast/internal/testkit/testutil"
)

const (
	allFeatures = "tls.certManager.enabled=true,tls.certManager.clients={billing},admin.enabled=true,backup.enabled=true," +
		"podMonitor.enabled=true,prometheusRule.enabled=true,dashboard.enabled=true,networkPolicy.enabled=true"
	restoreSwitch = "--api-versions=holdfast/restore"
)

// objects holds rendered objects by KIND/NAME.
type objects map[string]any

func renderAll(t *testing.T, dir string, args ...string) objects {
	t.Helper()
	text := run(t, "helm", append([]string{"template", "holdfast", dir, "-n", "locks"}, args...)...)
	all, decoder := objects{}, yaml.NewDecoder(strings.NewReader(text))
	for {
		var object any
		if err := decoder.Decode(&object); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		key := fmt.Sprint(field(object, "kind"), "/", field(object, "metadata.name"))
		if all[key] != nil {
			t.Fatalf("%s is rendered twice", key)
		}
		all[key] = object
	}
}

// field follows a path of keys and indexes. It returns nil for a missing key.
func field(value any, path string) any {
	for key := range strings.SplitSeq(path, ".") {
		if i, err := strconv.Atoi(key); err == nil {
			value = value.([]any)[i]
		} else {
			object, _ := value.(map[string]any)
			value = object[key]
		}
	}
	return value
}

// pods returns the pod template of each object that has one.
func (all objects) pods() objects {
	pods := objects{}
	for key, object := range all {
		for _, pod := range []any{object, field(object, "spec.template"), field(object, "spec.jobTemplate.spec.template")} {
			if field(pod, "spec.containers") != nil {
				pods[key] = pod
			}
		}
	}
	return pods
}

func toYAML(t *testing.T, value any) string { return string(testutil.Must(yaml.Marshal(value))(t)) }

func wantSame(t *testing.T, got, want any) {
	t.Helper()
	dir := t.TempDir()
	run(t, "diff", "-u", write(t, dir+"/want", toYAML(t, want)), write(t, dir+"/got", toYAML(t, got)))
}

func releasedChart(t *testing.T) string {
	return testbin.ReleasedTree(t, testbin.LastRelease(t)) + "/deploy/" + chart
}

func TestHelmReleasedValues(t *testing.T) {
	// With --reuse-values, the new templates get the old chart's defaults.
	released, reused := releasedChart(t), t.TempDir()
	run(t, "cp", "-rT", chart, reused)
	run(t, "cp", released+"/values.yaml", reused)
	for _, values := range []string{
		"replicas=3",
		"replicas=1",
		"tls.enabled=false,replicas=5,extraArgs={--console},storage.className=fast,storage.size=1Gi",
		"replicas=4,initialReplicas=3,replaced={holdfast-1},tls.operatorCertName=ops,podAnnotations=null,resources=null",
		"nodeSelector.a=b,tolerations[0].key=c,imagePullSecrets[0].name=d,extraVolumes[0].name=e,affinity.nodeAffinity.f=g",
	} {
		args := []string{"--set", "image.tag=v1," + values}
		for _, dir := range []string{chart, reused} {
			wantSame(t, renderAll(t, dir, args...), renderAll(t, released, args...))
		}
	}
	// This also shows that the templates generate nothing at random.
	wantSame(t, renderAll(t, reused, "--set", allFeatures), renderAll(t, chart, "--set", allFeatures))
}

func TestHelmValuesReachEveryPod(t *testing.T) {
	for context, want := range map[string]string{
		"{runAsNonRoot: true}":             "<nil> <nil>",
		"{}":                               "<nil> <nil>",
		"{runAsUser: null, fsGroup: null}": "<nil> <nil>",
		"{runAsUser: 1000680000}":          "1000680000 65532",
		"{fsGroup: 7}":                     "<nil> 7",
	} {
		values := write(t, t.TempDir()+"/values.yaml", "podLabels: {team: 'no'}\npriorityClassName: high\npodSecurityContext: "+context)
		pods := renderAll(t, chart, "-f", values, "--set", allFeatures+",restore.file=a", restoreSwitch).pods()
		if len(pods) != 6 {
			t.Fatalf("want six kinds of pod, got %v", slices.Collect(maps.Keys(pods)))
		}
		for key, pod := range pods {
			if got := fmt.Sprint(field(pod, "spec.securityContext.runAsUser"), field(pod, "spec.securityContext.fsGroup")); got != want {
				t.Errorf("%s: %s has the user and group %s, want %s", context, key, got, want)
			}
			labels := field(pod, "metadata.labels").(map[string]any)
			if labels["team"] != "no" || field(pod, "spec.priorityClassName") != "high" {
				t.Errorf("%s lacks the label or the priority: %v", key, pod)
			}
			if isMember := labels["app.kubernetes.io/name"] == "holdfast"; isMember != (key == "StatefulSet/holdfast") {
				t.Errorf("%s has the labels %v, but the Services must select exactly the members", key, labels)
			}
		}
	}
	set := renderAll(t, chart, "--set", "topologySpreadConstraints[0].maxSkew=1")["StatefulSet/holdfast"]
	wantSame(t, field(set, "spec.template.spec.topologySpreadConstraints.0.labelSelector"), field(set, "spec.selector"))
}

func TestHelmSubchart(t *testing.T) {
	parent := t.TempDir()
	run(t, "mkdir", parent+"/charts")
	run(t, "helm", "package", chart, "-d", parent+"/charts")
	write(t, parent+"/Chart.yaml", `{apiVersion: v2, name: shop, version: 1.0.0, dependencies: [
  {name: holdfast, version: "*", alias: a, condition: a.enabled}, {name: holdfast, version: "*", alias: b}]}`)
	args, want := []string{"--set", "global.region=eu,a.enabled=true"}, objects{}
	for _, alias := range []string{"a", "b"} {
		values := allFeatures + ",fullnameOverride=locks-" + alias
		args = append(args, "--set", alias+"."+strings.ReplaceAll(values, ",", ","+alias+"."))
		maps.Copy(want, renderAll(t, chart, "--set", values))
	}
	wantSame(t, renderAll(t, parent, args...), want)

	// No object depends on the release's name any more.
	same := []string{chart, "--set", allFeatures + ",fullnameOverride=locks"}
	wantSame(t, run(t, "helm", append([]string{"template", "one"}, same...)...), run(t, "helm", append([]string{"template", "two"}, same...)...))
}

func TestHelmNetworkPolicy(t *testing.T) {
	values := ",restore.file=a,networkPolicy.clients[0].podSelector.matchLabels.app=shop,networkPolicy.monitoring[0].podSelector.matchLabels.app=scraper"
	all := renderAll(t, chart, "--set", allFeatures+values, restoreSwitch)
	ports := map[string]string{} // by the labels that may reach them
	for _, rule := range field(all["NetworkPolicy/holdfast"], "spec.ingress").([]any) {
		for _, peer := range field(rule, "from").([]any) {
			for _, port := range field(rule, "ports").([]any) {
				ports[fmt.Sprint(field(peer, "podSelector.matchLabels"))] += fmt.Sprint(":", field(port, "port"))
			}
		}
	}
	labels := func(key string) string { return fmt.Sprint(field(all.pods()[key], "metadata.labels")) }
	wantSame(t, ports, map[string]string{
		labels("StatefulSet/holdfast"):      ":7433:7434",
		labels("Deployment/holdfast-admin"): ":7433",
		labels("Pod/holdfast-test"):         ":7433",
		labels("CronJob/holdfast-backup"):   ":7433",
		labels("Job/holdfast-restore"):      ":7433",
		"map[app:shop]":                     ":7433",
		"map[app:scraper]":                  ":7435",
	})
}
