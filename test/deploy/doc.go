// Package deploy tests docker-compose.yml, the Dockerfile and the deploy directory. The ordinary tests only read those
// files, and check the release archive and the Debian package. "make helm-test" renders the chart.
//
// "make deploy-test" runs the commands of the installation and Kubernetes guides. It needs bash, docker with Compose,
// kubectl, helm, jq and openssl. It never uses the current Docker or Kubernetes context, only these variables:
//
//	DEPLOY_DOCKER_HOST    A Docker engine on this machine, such as unix:///var/run/docker.sock. The ports that the
//	                      Compose files publish must be free.
//	DEPLOY_KUBE_CONTEXT   A context in your kubeconfig, such as kind-kind. The cluster needs a default storage class,
//	                      and the CPU architecture of this machine.
//	DEPLOY_PUSH           A command that makes an image available to the cluster, such as "kind load docker-image" or
//	                      "docker push". The name of the image is appended.
//	DEPLOY_REPOSITORY     The repository of the images, for "docker push". The default is natstomp-test.
//
// PART selects subtests of TestDeploy, as in PART=Chart.
//
// The containers, volumes, image tags and namespaces have random names that start with deploy-test. The test removes
// them, also after a failure or Ctrl-C. Docker's build cache, pulled images and the copies that DEPLOY_PUSH has made
// remain. A failure leaves the logs, and the data of Docker containers, in .build/failures.
package deploy
