import torch


@torch.compile(fullgraph=True)
def activation(x):
    return torch.sin(x) * torch.sigmoid(x) + 1


def handle(rows):
    return activation(torch.tensor(rows)).tolist()
