package deploy_test

import (
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
)

const (
	kubernetesGuide = "docs/guides/kubernetes.md"
	backupGuide     = "docs/guides/backup-and-upgrade.md"

	checkNodes = "kubectl wait --for=condition=Ready pod/natstomp-{0,1,2} && kubectl exec natstomp-0 -- /natstomp cluster status"
)

// onKubernetes creates a namespace, and deletes it when the test ends. The shell that it returns
// is in a temporary directory, because the guide's commands write files.
func onKubernetes(s shell) shell {
	repo, err := filepath.Abs(repoRoot)
	if err != nil {
		s.t.Fatal(err)
	}
	s.dir = s.t.TempDir()
	s.with("REPO=" + repo).run(`ln -s "$REPO/deploy" "$REPO/test/deploy/testdata" .
		kubectl config set-context --current --namespace $NAME`)
	s.cleanUp("kubectl delete namespace $NAME --ignore-not-found")
	s.saveOnFailure(`kubectl get events; kubectl describe pods
		for pod in $(kubectl get pods --output name); do kubectl logs --prefix --previous $pod; kubectl logs --prefix $pod; done`)
	s.run("kubectl create namespace $NAME; kubectl label namespace $NAME pod-security.kubernetes.io/enforce=restricted")
	s.waitFor("kubectl get serviceaccount default")
	return s.with("CLIENT=kubectl exec -i client -- /client")
}

// startClientPod starts the client. It uses TLS if the Secret natstomp-tls exists.
func startClientPod(s shell) {
	s.run(`sed "s|CLIENT_IMAGE|$CLIENT_IMAGE|" testdata/client.yaml | kubectl create --filename -
		kubectl wait --for=condition=Ready pod/client --timeout 5m`)
}

func testChartTrial(s shell) {
	s = onKubernetes(s)
	s.run(s.replace(s.guideCode(kubernetesGuide, "helm install trial"), "example.com/natstomp", "$REPOSITORY", "latest", "$TAG"))
	startClientPod(s)
	s.waitFor("kubectl wait --for=condition=Ready pod/trial-natstomp-0")
	s.run("$CLIENT protocols trial-natstomp:61613 ws://trial-natstomp:15674/stomp trial-natstomp:4223")
	s.run(s.guideCode(kubernetesGuide, "helm uninstall"))
	s.run("kubectl get pvc data-trial-natstomp-0")
}

// prepareProduction creates the guide's Secrets, and returns the guide's values for a cluster on one machine.
func prepareProduction(s shell) string {
	s.run(`echo wonderland | natstomp user add alice --role shop --file users.txt
		echo 'p, role:shop, queues, orders.*, *, allow' > policy.csv`)
	createCertificate(s, "mq.example.com")
	s.run(s.guideCode(kubernetesGuide, "secret generic natstomp-auth"))
	s.run(s.guideCode(kubernetesGuide, "secret generic natstomp-admin"))
	return s.replace(s.guideCode(kubernetesGuide, "image: {"), "example.com/natstomp", "$REPOSITORY", "latest", "$TAG") +
		"\npodAntiAffinity: false\n"
}

func testChartProduction(s shell) {
	s = onKubernetes(s)
	values := prepareProduction(s) + s.guideCode(kubernetesGuide, "backup: {")
	s.run("kubectl create --filename testdata/backup-claim.yaml")
	install := `echo "$VALUES" > production.yaml` + "\n" + s.allowProblems(s.guideCode(kubernetesGuide, "helm upgrade --install"))
	s.with("VALUES=" + values).run(install)
	startClientPod(s)
	s.run("$CLIENT protocols natstomp:61614 wss://natstomp:15673/stomp natstomp:4223")
	s.expect("! $CLIENT send natstomp:61614 /queue/payments euros 2>&1", "denied")

	s.underLoad("natstomp:61614", func(checkpoint func(string)) {
		s.run("kubectl delete pod natstomp-0")
		s.waitFor(checkNodes)
		checkpoint("deleted pod")

		oldPods := s.run("kubectl get pod natstomp-{0,1,2} --output json | jq -r .items[].metadata.uid")
		s.with("VALUES=" + s.replace(values, "per_user: 100", "per_user: 200")).run(install)
		s.waitFor(checkNodes)
		s.run(s.guideCommand(kubernetesGuide, "cluster rebalance"))
		checkpoint("helm upgrade")
		s.with("OLD_PODS=" + oldPods).run(`! kubectl get pods --output json | grep -F "$OLD_PODS"`)

		s.run(s.guideCode(kubernetesGuide, "kubectl delete pvc data-natstomp-2") + "\nkubectl delete pod natstomp-2")
		s.waitFor(checkNodes)
		checkpoint("replaced disk")

		createNodesSecret(s)
		s.run(s.guideCommand(kubernetesGuide, "helm upgrade --install") + " --set cluster.existingTLSSecret=nodes")
		s.run(s.guideCode(kubernetesGuide, "kubectl delete pod --selector"))
		s.waitFor(checkNodes)
		s.run("kubectl rollout status statefulset/natstomp")
		checkpoint("restarted all nodes with TLS between them")
	})
	checkScrapes(s)
	checkBackups(s)
}

// testChartScaling scales from three nodes to five and back, with TLS between the nodes. In between, it lowers
// replicaCount without removing the nodes, and raises it again.
func testChartScaling(s shell) {
	const (
		status    = "kubectl exec natstomp-0 -- /natstomp cluster status"
		firstPods = `kubectl get pod natstomp-{0,1,2} --output json |
			jq -c '.items[] | [.metadata.uid, .status.containerStatuses[].restartCount]'`
		// With this many queues, some have two of their three replicas on the new nodes.
		forEachQueue = "for queue in /queue/orders.saved{1..20}; do %s; done"
	)
	s = onKubernetes(s)
	values := s.replace(prepareProduction(s), "natstomp-cluster}", "natstomp-cluster, existingTLSSecret: nodes}")
	createNodesSecret(s)
	scale := func(nodes int, commands string) {
		s.t.Log(s.with(fmt.Sprint("VALUES=", values, "replicaCount: ", nodes)).
			run(`echo "$VALUES" > production.yaml` + "\n" + commands))
	}
	upgrade := s.guideCommand(kubernetesGuide, "helm upgrade natstomp")
	scale(3, s.allowProblems(s.guideCode(kubernetesGuide, "helm upgrade --install")))
	s.waitFor(checkNodes)
	s.expect("! "+upgrade+" --set replicaCount=1 2>&1", "cannot change from 3 to 1")
	startClientPod(s)
	s.run(fmt.Sprintf(forEachQueue, "$CLIENT send natstomp:61614 $queue $queue"))
	podsBefore := s.run(firstPods)

	s.underLoad("natstomp:61614", func(checkpoint func(string)) {
		scale(5, s.guideCode(kubernetesGuide, "cluster rebalance"))
		s.waitFor(status + " | grep '5 of 5 nodes up'")
		checkpoint("scaled up")

		scale(3, upgrade)
		s.run("kubectl wait --for=delete pod/natstomp-{3,4} --timeout 5m; kubectl get pvc data-natstomp-{3,4}")
		s.waitFor("(" + status + " || true) | grep '3 of 5 nodes up'")
		scale(5, upgrade+"\nkubectl rollout status statefulset/natstomp")
		s.waitFor(status + " | grep '5 of 5 nodes up'")
		checkpoint("lowered replicaCount without removing the nodes, and raised it again")

		s.t.Log(s.run(s.guideCode(kubernetesGuide, "cluster remove")))
		s.waitFor("kubectl logs natstomp-4 | grep 'was removed from its cluster'")
		scale(3, s.guideCode(kubernetesGuide, "kubectl delete pvc data-natstomp-3"))
		s.waitFor(status + " | grep '3 of 3 nodes up'")
		checkpoint("scaled down")
	})
	s.run(fmt.Sprintf(forEachQueue, `test "$($CLIENT drain natstomp:61614 $queue)" = $queue || { echo $queue; exit 1; }`))
	if pods := s.run(firstPods); pods != podsBefore {
		s.t.Errorf("the IDs and restart counts of the first pods changed from\n%s\nto\n%s", podsBefore, pods)
	}
}

// createNodesSecret creates the Secret "nodes" for cluster.existingTLSSecret.
func createNodesSecret(s shell) {
	createCertificate(s, "*.natstomp-nodes.$NAME.svc")
	s.run("kubectl create secret generic nodes --from-file=ca.crt=cert.pem,tls.crt=cert.pem,tls.key=key.pem")
}

// createCertificate writes cert.pem and key.pem.
func createCertificate(s shell, dnsName string) {
	s.run(`openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=natstomp -keyout key.pem -out cert.pem \
		-addext "subjectAltName=DNS:` + dnsName + `"`)
}

// checkScrapes requests the endpoints of the guide's ServiceMonitor, which only the Prometheus Operator could install.
func checkScrapes(s shell) {
	r := render(s.t, "natstomp", s.run("cat production.yaml")+"\n"+s.guideCode(kubernetesGuide, "serviceMonitor:"))
	monitor := r.all("ServiceMonitor")[0].Spec
	services := slices.DeleteFunc(r.all("Service"), func(o object) bool { return !monitor.Selector.matches(o.Metadata.Labels) })
	if len(services) != 1 {
		s.t.Fatalf("the ServiceMonitor selects %d Services", len(services))
	}
	for i, want := range []string{"natstomp_nats_connected", "natstomp_queue_messages"} {
		e, ports := monitor.Endpoints[i], services[0].Spec.Ports
		if ca := e.TLSConfig.CA.Secret; ca.Name != "natstomp-tls" || ca.Key != "tls.crt" || e.TLSConfig.ServerName != "mq.example.com" {
			s.t.Errorf("got the TLS settings %+v, want those of the client", e.TLSConfig)
		}
		port := ports[slices.IndexFunc(ports, func(p servicePort) bool { return p.Name == e.Port })].Port
		s.expect(fmt.Sprintf(`token=$(kubectl get secret %s --output json | jq -r '.data["%s"] | @base64d')
			$CLIENT get '%s://natstomp-0.%s:%s%s?%s' "$token"`,
			e.Authorization.Credentials.Name, e.Authorization.Credentials.Key,
			e.Scheme, services[0].Metadata.Name, port, e.Path, url.Values(e.Params).Encode()), want)
	}
}

// checkBackups backs up and restores with the chart's job, and then with kubectl exec.
func checkBackups(s shell) {
	const send, drain = "$CLIENT send natstomp:61614 /queue/orders.saved ", "$CLIENT drain natstomp:61614 /queue/orders.saved"
	s.run(send + "coffee")
	s.run(`kubectl patch cronjob natstomp-backup-{daily,weekly} --patch '{"spec": {"suspend": true}}'
		kubectl create job backup --from=cronjob/natstomp-backup-daily
		kubectl wait --for=condition=Complete job/backup --timeout 5m`)
	s.run(send + "tea")
	s.run(s.guideCommand(backupGuide, "/natstomp backup -"))

	restore := s.guideCode(kubernetesGuide, "kubectl create job")
	s.expect(restore, "--replace")
	s.expect(s.replace(restore, `.zip"]`, `.zip", "--replace"]`), "Restored the backup")
	s.expect(drain, "^coffee$")
	// The load may have exited before its last acknowledgments.
	s.run(s.guideCommand(backupGuide, "/natstomp restore -") + " --replace")
	s.expect(drain, "^coffee\ntea$")
}

// testManifestsExternalNATS runs the manifests on the NATS servers of the Compose example.
func testManifestsExternalNATS(s shell) {
	s = onKubernetes(s).with("NATS_IMAGE=" + loadCompose(s.t, externalCompose).Services["nats-1"].Image)
	s.run(`sed 's/nats-3/nats-0/; s/nats-[0-9]/&.nats-headless/g' deploy/external-nats/nats.conf > nats.conf
		kubectl create configmap nats --from-file nats.conf
		sed "s|NATS_IMAGE|$NATS_IMAGE|" testdata/nats.yaml | kubectl create --filename -
		kubectl kustomize ` + externalManifests + ` | sed "s|image: natstomp|image: $IMAGE|" | kubectl create --filename -
		kubectl rollout status deployment/natstomp`)
	startClientPod(s)
	s.underLoad("natstomp:61613", func(checkpoint func(string)) {
		s.run("kubectl rollout restart deployment/natstomp; kubectl rollout status deployment/natstomp")
		checkpoint("restarted the nodes")
	})
}
