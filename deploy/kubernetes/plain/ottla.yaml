# Three nodes without the operator. First make their certificates and the Secret with certs.sh.
# Changes of a file need a restart: `kubectl rollout restart statefulset/ottla` does that, one
# node after the other, as each becomes ready.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ottla
data:
  ottla-0.toml: |
    [node]
    id = 0
    data_dir = "/var/lib/ottla"

    [advertise]
    client = "ottla-0.ottla:9092"
    internal = "ottla-0.ottla:9093"

    [[controllers]]
    id = 0
    address = "ottla-0.ottla:9093"
    [[controllers]]
    id = 1
    address = "ottla-1.ottla:9093"
    [[controllers]]
    id = 2
    address = "ottla-2.ottla:9093"

    [security]
    certificate = "/etc/ottla-certificates/node-0.crt"
    key = "/etc/ottla-certificates/node-0.key"
    authorities = "/etc/ottla-certificates/ca.crt"
  ottla-1.toml: |
    [node]
    id = 1
    data_dir = "/var/lib/ottla"

    [advertise]
    client = "ottla-1.ottla:9092"
    internal = "ottla-1.ottla:9093"

    [[controllers]]
    id = 0
    address = "ottla-0.ottla:9093"
    [[controllers]]
    id = 1
    address = "ottla-1.ottla:9093"
    [[controllers]]
    id = 2
    address = "ottla-2.ottla:9093"

    [security]
    certificate = "/etc/ottla-certificates/node-1.crt"
    key = "/etc/ottla-certificates/node-1.key"
    authorities = "/etc/ottla-certificates/ca.crt"
  ottla-2.toml: |
    [node]
    id = 2
    data_dir = "/var/lib/ottla"

    [advertise]
    client = "ottla-2.ottla:9092"
    internal = "ottla-2.ottla:9093"

    [[controllers]]
    id = 0
    address = "ottla-0.ottla:9093"
    [[controllers]]
    id = 1
    address = "ottla-1.ottla:9093"
    [[controllers]]
    id = 2
    address = "ottla-2.ottla:9093"

    [security]
    certificate = "/etc/ottla-certificates/node-2.crt"
    key = "/etc/ottla-certificates/node-2.key"
    authorities = "/etc/ottla-certificates/ca.crt"
---
apiVersion: v1
kind: Service
metadata:
  name: ottla
spec:
  clusterIP: None
  # Controllers are ready only once they have found each other.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: ottla
  ports:
    - name: client
      port: 9092
    - name: internal
      port: 9093
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ottla
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: ottla
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ottla
spec:
  replicas: 3
  serviceName: ottla
  # The cluster is founded once all controllers run.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: ottla
  template:
    metadata:
      labels:
        app.kubernetes.io/name: ottla
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        # On OpenShift, remove these three ids: it assigns them.
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: ottla
      containers:
        - name: ottla
          image: ottla:0.5.0
          args: [server]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: OTTLA_CONFIG
              value: /etc/ottla/ottla.toml
          ports:
            - name: client
              containerPort: 9092
            - name: internal
              containerPort: 9093
          readinessProbe:
            exec:
              command: [/ottla, server, health]
            periodSeconds: 5
            timeoutSeconds: 5
            # Time for replicas to catch up before the next node restarts.
            successThreshold: 3
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/ottla/ottla.toml
              subPathExpr: $(POD_NAME).toml
            - name: certificates
              mountPath: /etc/ottla-certificates
            - name: data
              mountPath: /var/lib/ottla
      volumes:
        - name: config
          configMap:
            name: ottla
        - name: certificates
          secret:
            secretName: ottla-certificates
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
