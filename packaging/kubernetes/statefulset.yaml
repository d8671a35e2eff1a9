# A cluster of three members. docs/operating/CONTAINERS.md has the commands that create its Secrets.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: slotcask
  labels:
    app.kubernetes.io/name: slotcask
spec:
  # Changing this number adds or removes no member of the cluster.
  replicas: 3
  serviceName: slotcask-members
  # Founding needs all members, and no member is ready without a majority. The default policy would wait for the first pod forever.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: slotcask
  template:
    metadata:
      labels:
        app.kubernetes.io/name: slotcask
    spec:
      automountServiceAccountToken: false
      # The server reads options from SLOTCASK_* variables, and Kubernetes would add such variables for each Service named slotcask*.
      enableServiceLinks: false
      # 5 s of preStop, up to 10 s of --drain-timeout, a few seconds to hand over the lead, and the rest to close the store.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # This group may write to the volume and read the secrets.
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        # This profile may deny io_uring. The server then warns, and uses ordinary system calls.
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: slotcask
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: slotcask
      containers:
        - name: slotcask
          image: slotcask:local
          args:
            - serve
            # A subdirectory, so that backups and lost+found stay outside of the member's files.
            - /var/lib/slotcask/db
            - --backups=/var/lib/slotcask/backups
            - --listen=0.0.0.0:6379
            - --metrics=0.0.0.0:9121
            # A member keeps its address for life. With the namespace, clients in other namespaces can resolve it too.
            - --advertise=$(POD).$(DOMAIN):7070
            - --cluster=slotcask-0.$(DOMAIN):7070,slotcask-1.$(DOMAIN):7070,slotcask-2.$(DOMAIN):7070
            - --cluster-secret-file=/etc/slotcask/members/secret
            # The defaults of 1G each would take too much of the memory limit.
            - --buffers-max=256M
            - --answers-max=256M
            - --log-format=json
          # With this Secret, the cluster writes an archive, and restores itself after the loss of all volumes. It has
          # SLOTCASK_ARCHIVE=s3://bucket/db, SLOTCASK_RESTORE_IF_EMPTY=true, and the AWS_* variables.
          # After the first start, add SLOTCASK_ARCHIVE_REQUIRED=true, so that a wrong URL founds no empty cluster.
          envFrom:
            - secretRef: {name: slotcask-archive, optional: true}
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: slotcask-members.$(NAMESPACE).svc
            # A variable, so that commands under `kubectl exec` find the secret too.
            - name: SLOTCASK_SECRET_FILE
              value: /etc/slotcask/clients/secret
          ports:
            - {name: redis, containerPort: 6379}
            - {name: members, containerPort: 7070}
            - {name: metrics, containerPort: 9121}
          # /livez passes during a recovery or a restore, and without a majority, where a restart would not help. Use /readyz for readiness alone.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Three failures outlast an election, so that a failover does not empty the Service.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            # The server refuses connections from SIGTERM on. The Service must stop sending them first.
            preStop:
              sleep: {seconds: 5}
          # No limit for the processor: a throttled leader misses heartbeats.
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/slotcask}
            - {name: tmp, mountPath: /tmp}
            - {name: clients, mountPath: /etc/slotcask/clients, readOnly: true}
            - {name: members, mountPath: /etc/slotcask/members, readOnly: true}
      # 288 is the mode 0440. The files belong to root and to the group of fsGroup.
      volumes:
        - name: clients
          secret: {secretName: slotcask-clients, defaultMode: 288}
        - name: members
          secret: {secretName: slotcask-members, defaultMode: 288}
        # `slotcask redis import` keeps the dump of its source here.
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
