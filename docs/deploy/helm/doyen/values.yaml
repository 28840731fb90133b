# See "Containers and Helm" in the book. The chart runs no database and creates no Secret: it refers
# to yours by name. You must set the store, and a login or auth.allowAnonymous.
# Without drivers.namespace, job authors can read those Secrets.

# The release of Doyen whose defaults apply, as "0.6". Unset, `helm install` takes the newest, an
# upgrade keeps what the release has, and `helm template` takes those of 0.5.
defaults: ""

# Servers. Each is a seed node, so a change restarts all of them, one at a time.
replicaCount: 3

image:
  # Built from docs/deploy/Dockerfile and pushed to your own registry. Required.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The metadata store: postgres or zookeeper.
store: postgres
# Where binaries, logs and large results are kept: postgres, s3, hdfs or volume.
binaryStore: postgres
# How drivers reach both stores. direct: each has the stores' credentials and its own connection.
# servers: through the servers' cluster port, with neither.
driverAccess: direct

postgres:
  # postgres://USER@HOST:5432/DATABASE, without the password.
  url: ""
  passwordSecret: { name: "", key: password }
zookeeper:
  connectionString: ""
  dir: doyen
  # Holds user:password.
  loginSecret: { name: "", key: login }
s3:
  # s3://BUCKET/PREFIX
  url: ""
  region: us-east-1
  # For a service other than AWS.
  endpoint: ""
  # Holds a file like ~/.aws/credentials. For the pod's IAM role, set useRole instead.
  credentialsSecret: { name: "", key: credentials }
  useRole: false
hdfs:
  # hdfs://NAMENODE:8020/PATH
  url: ""
volume:
  # An existing PersistentVolumeClaim with the access mode ReadWriteMany.
  claimName: ""

auth:
  # Holds the file that `doyen token create` writes.
  tokenSecret: { name: "", key: tokens }
  # Bearer tokens of an OpenID Connect issuer. Grant permissions in extraConfig.
  oidc: { issuer: "", audience: "" }
  # Install without either. Unless extraConfig sets up a login, every pod can then run code here.
  allowAnonymous: false
# Names that clients use besides those of the Service, `httpRoute` and `ingress`.
hostNames: []
# Origins of web pages that may call the API. The console needs its own here if browsers reach it by
# a name other than httpRoute.host or ingress.host: https://jobs.example.org
allowedOrigins: []
# Addresses or networks of proxies whose X-Forwarded-For names the client, as 10.42.7.0/24. Any pod
# in them can choose its address in the audit log and for the limit on failed logins.
trustedProxies: []
tls:
  # A Secret with tls.crt and tls.key for the HTTP port.
  secretName: ""
  # A Secret with tls.crt, tls.key and ca.crt for the cluster port. The certificate must name every
  # seed node, and be valid for servers and clients.
  clusterSecretName: ""

drivers:
  # Runs all drivers and executors in this namespace, away from the servers' Secrets. It locks cluster
  # mode, and replaces driverAccess, spark.deployMode, a local spark.master and rbac.create.
  namespace: ""
  # Spark's image, with the servers' version of Spark. Required with a namespace.
  image: ""
  # The chart then neither creates the namespace nor sets its pod security level: have `restricted`
  # enforced there.
  existingNamespace: false
  # As for an IAM role. For Python jobs, also name its variables in doyen.job-environment.
  serviceAccountAnnotations: {}
  # Merged into the spec of Spark's pods: imagePullSecrets, nodeSelector, or securityContext.runAsUser
  # if the image's user is not 185. The first of `containers` is merged into Spark's.
  podSpec: {}

spark:
  master: "local[2]"
  # client: drivers run in the servers' pods and end with them. cluster: in pods of their own.
  deployMode: client
# Further HOCON, which overrides what the chart generates.
extraConfig: ""

# In client mode the JVMs of contexts count towards these. A kill for lack of memory ends all of them,
# and the server, unless the kubelet has singleProcessOOMKill. A restart policy then carries the context
# that caused it to the next server.
resources:
  requests: { cpu: 500m, memory: 2Gi }

# For slow nodes: periodSeconds, timeoutSeconds and failureThreshold of each probe. By default a server
# has 2 minutes to start, is restarted after a minute without a response, and gets no requests after 4 s.
# If logs say that the store times out, also raise doyen.times in extraConfig.
probes: { startup: {}, liveness: {}, readiness: {} }
# A stopped pod serves for 5 s more, leaves the cluster within 10 s, and ends its drivers within 15 s.
terminationGracePeriodSeconds: 40

# The data directory holds caches, the audit log, and the locks that prove a driver's death. Files of
# applications pass through it: allow two of the largest, and four copies of each that a driver uses here.
persistence:
  enabled: true
  size: 10Gi
  storageClassName: ""

service:
  type: ClusterIP
  port: 8090
  annotations: {}
connect:
  # Opens the Spark Connect gateway on port 15002 of the Service.
  enabled: false
sparkUi:
  # Serves Spark's UI on port 8095 of the Service. Behind an Ingress of your own, set
  # doyen.spark-ui.url in extraConfig.
  enabled: false
clusterDomain: cluster.local

# Routes of the Gateway API. They may stand beside `ingress` while you move from one to the other; links
# then have the Ingress's names.
httpRoute:
  # Serves the API and the console at https://HOST. Also set trustedProxies.
  host: ""
  # Another name, for Spark's UI. Required with host and sparkUi.enabled.
  sparkUiHost: ""
  # The HTTPS listeners of your Gateway, which has the certificate. Required with host:
  # [{ name: public, namespace: gateways, sectionName: https }]
  parentRefs: []
  # With tls.secretName: a ConfigMap whose ca.crt has signed that certificate, which must name
  # SERVICE.NAMESPACE.svc. It needs Gateway API 1.4.
  caConfigMapName: ""
  annotations: {}

ingress:
  # Serves the API and the console at https://HOST. Also set trustedProxies.
  host: ""
  # Another name, for Spark's UI. Required with host and sparkUi.enabled.
  sparkUiHost: ""
  className: ""
  # A certificate for both names. Default: the controller's.
  tlsSecretName: ""
  # Over the chart's own, which are for ingress-nginx.
  annotations: {}
  sparkUiAnnotations: {}

networkPolicy:
  # Limits the connections to the servers, and to Spark's pods in drivers.namespace. That namespace may
  # reach the servers' ports 2552 and 2553, and its own pods; servers may reach its drivers' port 15100.
  # It needs a network plugin that enforces it. It limits no outgoing connection, so the stores must ask
  # for a login.
  enabled: false
  # Who may reach the Service's ports, as the `from` of a NetworkPolicy. Include the Gateway
  # or the Ingress controller, and Prometheus. Default: everyone.
  clients: []
  # Spark's workers outside drivers.namespace, in the same form. They may reach every port.
  workers: []

serviceAccount:
  # An existing account. Default: the chart creates one.
  name: ""
  annotations: {}
rbac:
  # Lets the servers and their drivers manage Spark's pods in this namespace, and makes it the
  # default of spark.kubernetes.namespace. Jobs can then read all its Secrets: prefer drivers.namespace.
  # For client mode with executors' pods, also set spark.master to k8s://https://kubernetes.default.svc, and
  # name an image with the servers' minor version of Python in extraConfig. A server's pod owns its executors.
  create: false

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

# Leaves the user and group ids of all pods to the cluster, as OpenShift requires.
openShift: false
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# Default: servers prefer different nodes.
affinity: {}
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
