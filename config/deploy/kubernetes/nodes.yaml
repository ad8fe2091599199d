# Gives each node a name, and lists the addresses of all.
apiVersion: v1
kind: Service
metadata: { name: aries-nodes }
spec:
  clusterIP: None
  # A node is ready only when it has found the others. A node whose code does not load still serves the rest.
  publishNotReadyAddresses: true
  selector: { app: aries-node }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: aries-node }
spec:
  serviceName: aries-nodes
  replicas: 3
  # All start at once, because a node is ready only when most nodes of the cluster file are there.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: aries-node } }
  template:
    metadata: { labels: { app: aries-node } }
    spec:
      # For the drain before the stop. It may wait twice for responses (`finishTimeoutMs`, 5 min), and once for
      # applications (`stopTimeoutMs`, 30 s).
      terminationGracePeriodSeconds: 750
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app: aries-node } }
      containers:
        - name: node
          image: aries-project
          args: [node, --id, $(POD_NAME), --ports, "7100,7200,7300"]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: ARIES_ADVERTISE, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: ARIES_BIND, value: 0.0.0.0 }
            - { name: ARIES_ADMIN, value: "127.0.0.1:7300" }
            - { name: ARIES_CONFIG, value: /app/kubernetes/aries.yaml }
          envFrom: [{ secretRef: { name: aries } }]
          ports: [{ name: admin, containerPort: 7300 }]
          startupProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            # `code`: a rollout stops at the first node whose workers or tasks do not load.
            httpGet: { path: "/readyz?code", port: admin }
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:
            # Moves the workers to the other nodes while this one still serves.
            preStop: { exec: { command: [sh, -c, 'aries drain "$POD_NAME"'] } }
          resources:
            # The request fits a laptop. For production, request the cores that the node really uses.
            requests: { cpu: 100m, memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /app/kubernetes, readOnly: true }
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: config
          projected:
            sources: [{ configMap: { name: aries-config } }, { configMap: { name: aries-cluster } }]
        - { name: data, emptyDir: {} }
        - { name: tmp, emptyDir: {} }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: aries-node }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: aries-node } }
