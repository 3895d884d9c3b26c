"""The volumes of pods as folders, and a provisioner that gives a folder to every claim."""

import base64
import itertools
import os
import shutil
from pathlib import Path

from control_plane import ControlPlane, Object

CLASS = "folders"
VERSIONS = itertools.count()


class Absent(Exception):
    """A Secret or ConfigMap that a pod needs, or one of its keys, is not there. The pod waits for it."""


class Volumes:
    """The claims, Secrets and ConfigMaps of the cluster."""

    def __init__(self, api: ControlPlane, folder: Path) -> None:
        self.api, self.folder = api, folder
        self.written: dict[Path, dict[str, bytes]] = {}
        api.create("/apis/storage.k8s.io/v1/storageclasses", CLASS, provisioner="example.com/folders",
                   allowVolumeExpansion=True,
                   metadata={"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}})
        self.sources = {"secret": api.watch("/api/v1/secrets"), "configMap": api.watch("/api/v1/configmaps")}
        self.claims = api.watch("/api/v1/persistentvolumeclaims", self._provision)

    def of_claim(self, namespace: str, name: str) -> Path:
        """The folder of a claim. A new claim of the same name has another."""
        return self.folder / self.claims[namespace, name]["metadata"]["uid"]

    def data(self, kind: str, namespace: str, name: str) -> dict[str, bytes]:
        """What a `secret` or a `configMap` holds."""
        if not (source := self.sources[kind].get((namespace, name))):
            raise Absent(f"{kind} {name}")
        return {key: base64.b64decode(text) if kind == "secret" else text.encode()
                for key, text in source.get("data", {}).items()}

    def prepare(self, pod: Object, folder: Path) -> dict[str, Path]:
        """Makes the volumes of a pod, or brings them up to date. Returns their folders by name."""
        namespace, group = pod["metadata"]["namespace"], pod["spec"]["securityContext"].get("fsGroup")
        folders = {}
        for volume in pod["spec"].get("volumes", []):
            (kind, source), = ((kind, source) for kind, source in volume.items() if kind != "name")
            place = folder / volume["name"]
            if kind == "persistentVolumeClaim":
                place = self.of_claim(namespace, source["claimName"])
                if group is not None and place.stat().st_gid != group:
                    os.chown(place, 0, group)
                    place.chmod(0o2775)
            elif kind == "emptyDir":
                place.mkdir(parents=True, exist_ok=True)
                place.chmod(0o777)
            elif kind in self.sources:
                files = self._files(kind, namespace, source)
                if self.written.get(place) != files:
                    _swap(place, files, source["defaultMode"] | (0 if group is None else 0o440), group or 0)
                    self.written[place] = files
            else:
                raise NotImplementedError(f"the stand-in has no volumes of the kind {kind}")
            folders[volume["name"]] = place
        return folders

    def _files(self, kind: str, namespace: str, source: Object) -> dict[str, bytes]:
        name = source.get("secretName") or source["name"]
        if "items" in source:
            raise NotImplementedError("the stand-in mounts all keys of a Secret or a ConfigMap")
        if source.get("optional") and (namespace, name) not in self.sources[kind]:
            return {}
        return self.data(kind, namespace, name)

    def _provision(self, claim: Object) -> None:
        """A new volume is like a new file system: root owns it, and it has `lost+found`."""
        metadata, spec = claim["metadata"], claim["spec"]
        folder = self.folder / metadata["uid"]
        if spec.get("storageClassName") != CLASS or folder.exists():
            return
        (folder / "lost+found").mkdir(0o700, parents=True)
        owner = {key: metadata[key] for key in ("namespace", "name", "uid")}
        self.api.create("/api/v1/persistentvolumes", f"pvc-{metadata['uid']}", spec={
            "storageClassName": CLASS, "accessModes": spec["accessModes"], "capacity": spec["resources"]["requests"],
            "hostPath": {"path": str(folder)}, "claimRef": owner})


def _swap(place: Path, files: dict[str, bytes], mode: int, group: int) -> None:
    """Replaces all files at once, as the kubelet does: each is a link through `..data`, which leads to a new folder."""
    old, new = list(place.glob("..version*")), place / f"..version{next(VERSIONS)}"
    new.mkdir(parents=True)
    for name, content in files.items():
        (new / name).write_bytes(content)
        (new / name).chmod(mode)
        os.chown(new / name, 0, group)
    (place / "..data_tmp").symlink_to(new.name)
    (place / "..data_tmp").replace(place / "..data")
    for name in files:
        if not (place / name).is_symlink():
            (place / name).symlink_to(f"..data/{name}")
    for folder in old:
        shutil.rmtree(folder)
